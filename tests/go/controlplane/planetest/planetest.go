// Package planetest starts control planes in Go tests with the command controlplane, like all its other users.
package planetest

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

// Plane is a started control plane.
type Plane struct {
	URL, Kubeconfig, CAFile, AuditLog, Bin string

	Dir     string         `json:"-"`
	Command *exec.Cmd      `json:"-"` // the supervisor
	Stdin   io.WriteCloser `json:"-"`
	Stderr  *bytes.Buffer  `json:"-"`
}

// Root returns the root folder of the project. Go runs a test in the folder of its package, and all packages that use this are four levels
// below the root.
func Root() string {
	root, err := filepath.Abs("../../../..")
	if err != nil {
		panic(err)
	}
	return root
}

// Built returns the path of a program that `make programs` has built.
func Built(t *testing.T, name string) string {
	t.Helper()
	path := filepath.Join(Root(), "target/go", name)
	if _, err := os.Stat(path); err != nil {
		t.Fatalf("%v: run make programs", err)
	}
	return path
}

// Program returns the path of the command controlplane.
func Program(t *testing.T) string {
	t.Helper()
	return Built(t, "controlplane")
}

// Start starts a control plane in its own folder. If the test does not stop it, it is killed at the end of the test.
func Start(t *testing.T, args ...string) *Plane {
	t.Helper()
	p := start(t, t.TempDir(), args...)
	t.Cleanup(func() {
		_ = p.Command.Process.Kill() // fails when it was stopped
		p.AssertGone(t)              // before its folder is removed
	})
	return p
}

var shared *Plane

// Shared returns the control plane that the tests of a package use one after another, because each control plane needs seconds of processor
// time to start. After a failed test, the next one gets a new control plane. TestMain must call StopShared.
func Shared(t *testing.T) *Plane {
	t.Helper()
	if shared == nil {
		folder, err := os.MkdirTemp("", "controlplane-")
		if err != nil {
			t.Fatal(err)
		}
		shared = start(t, folder, "--check-policies")
	}
	t.Cleanup(func() {
		if t.Failed() {
			StopShared()
		}
	})
	return shared
}

// StopShared stops the control plane of Shared and removes its folder.
func StopShared() {
	if shared == nil {
		return
	}
	_ = shared.Stdin.Close() // the supervisor stops all processes
	_ = shared.Command.Wait()
	_ = os.RemoveAll(filepath.Dir(shared.Dir))
	shared = nil
}

func start(t *testing.T, folder string, args ...string) *Plane {
	t.Helper()
	program := Program(t)
	p := &Plane{Dir: filepath.Join(folder, "plane"), Stderr: &bytes.Buffer{}}
	p.Command = exec.Command(program, append([]string{"start", "--dir", p.Dir, "--frugal"}, args...)...)
	p.Command.Env = append(os.Environ(), "GOGC=300")
	p.Command.Stderr = p.Stderr
	stdin, err := p.Command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.Stdin = stdin
	stdout, err := p.Command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Command.Start(); err != nil {
		t.Fatal(err)
	}
	if err := json.NewDecoder(stdout).Decode(p); err != nil {
		_ = p.Command.Wait()
		t.Fatalf("the control plane printed no description: %v; standard error: %s", err, p.Stderr)
	}
	return p
}

// Stop ends the control plane, and checks its exit code and that no process is left.
func (p *Plane) Stop(t *testing.T) {
	t.Helper()
	if err := p.Command.Process.Signal(syscall.SIGTERM); err != nil {
		t.Error(err)
	}
	if err := p.Command.Wait(); err != nil {
		t.Errorf("after SIGTERM: %v; its errors: %s", err, p.Stderr)
	}
	p.AssertGone(t)
}

// AssertGone waits until all processes of the control plane have ended.
func (p *Plane) AssertGone(t *testing.T) {
	t.Helper()
	deadline := time.Now().Add(10 * time.Second)
	for left := ProcessesOf(t, p.Dir); len(left) > 0; left = ProcessesOf(t, p.Dir) {
		if time.Now().After(deadline) {
			t.Fatalf("still running: %v", left)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
