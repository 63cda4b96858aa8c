package planetest

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Kubectl runs kubectl as administrator and fails the test if kubectl fails.
func (p *Plane) Kubectl(t *testing.T, args ...string) string {
	t.Helper()
	return p.must(t, "", p.admin(args))
}

// KubectlInput is like Kubectl, with a text on standard input.
func (p *Plane) KubectlInput(t *testing.T, input string, args ...string) string {
	t.Helper()
	return p.must(t, input, p.admin(args))
}

// KubectlOutcome returns the output of kubectl and whether it succeeded. Use flags in args to impersonate a user.
func (p *Plane) KubectlOutcome(t *testing.T, input string, args ...string) (stdout, stderr string, ok bool) {
	t.Helper()
	return p.kubectl(t, input, p.admin(args))
}

// KubectlEventually repeats a command until it succeeds, because some changes of a cluster take effect after a short delay.
func (p *Plane) KubectlEventually(t *testing.T, input string, args ...string) {
	t.Helper()
	Eventually(t, func() (string, bool) {
		stdout, stderr, ok := p.KubectlOutcome(t, input, args...)
		return "kubectl " + strings.Join(args, " ") + ": " + stdout + stderr, ok
	})
}

// Eventually repeats an attempt until it succeeds. After a minute, the test fails with the reason of the last attempt.
func Eventually(t *testing.T, attempt func() (reason string, ok bool)) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		reason, ok := attempt()
		if ok {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(reason)
		}
	}
}

// KubectlAs runs kubectl without a kubeconfig. The flags in args must contain the credentials.
func (p *Plane) KubectlAs(t *testing.T, args ...string) string {
	t.Helper()
	return p.must(t, "", append([]string{"--server=" + p.URL, "--certificate-authority=" + p.CAFile}, args...))
}

func (p *Plane) admin(args []string) []string {
	return append([]string{"--kubeconfig=" + p.Kubeconfig}, args...)
}

func (p *Plane) must(t *testing.T, input string, args []string) string {
	t.Helper()
	stdout, stderr, ok := p.kubectl(t, input, args)
	if !ok {
		t.Fatalf("kubectl %s: %s", strings.Join(args, " "), stderr)
	}
	return stdout
}

func (p *Plane) kubectl(t *testing.T, input string, args []string) (string, string, bool) {
	t.Helper()
	cmd := exec.Command(filepath.Join(p.Bin, "kubectl"), args...)
	cmd.Env = []string{"HOME=" + p.Dir, "KUBECONFIG=/dev/null", "GOGC=1000", "PATH=" + os.Getenv("PATH")}
	cmd.Stdin = strings.NewReader(input)
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := cmd.Run()
	return stdout.String(), stderr.String(), err == nil
}

// AuditEvent has the fields of an audit event that tests use.
type AuditEvent struct {
	Verb, Stage string
	User        struct{ Username string }
	ObjectRef   struct{ Resource, Name string }
	Annotations map[string]string
}

// AuditEvents reads the audit log.
func (p *Plane) AuditEvents(t *testing.T) []AuditEvent {
	t.Helper()
	log, err := os.Open(p.AuditLog)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	var all []AuditEvent
	for lines := json.NewDecoder(log); lines.More(); {
		var event AuditEvent
		if err := lines.Decode(&event); err != nil {
			t.Fatal(err)
		}
		all = append(all, event)
	}
	return all
}

// ProcessesOf returns the running processes whose command line contains the folder.
func ProcessesOf(t *testing.T, dir string) map[int]string {
	t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	found := map[int]string{}
	for _, file := range files {
		command, err := os.ReadFile(file) // empty for a zombie
		if err != nil || !strings.Contains(string(command), dir) {
			continue
		}
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err != nil {
			t.Fatal(err)
		}
		found[pid] = string(command)
	}
	return found
}
