package supervisor

import (
	"bytes"
	"encoding/pem"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

// Each control plane needs seconds of processor time to start. Therefore, the tests of control planes also cover the ways in which one ends.
func TestTwoControlPlanes(t *testing.T) {
	var planes [2]*planetest.Plane
	var starts sync.WaitGroup
	for i := range planes {
		starts.Go(func() { planes[i] = planetest.Start(t) })
	}
	starts.Wait()
	one, two := planes[0], planes[1]
	if one == nil || two == nil { // the failure is already reported
		t.FailNow()
	}
	if one.URL == two.URL {
		t.Fatalf("both serve at %s", one.URL)
	}

	one.Kubectl(t, "create", "namespace", "only-in-one")
	if names := two.Kubectl(t, "get", "namespaces", "-o", "name"); strings.Contains(names, "only-in-one") {
		t.Errorf("the second control plane has an object of the first: %s", names)
	}
	one.Stop(t)
	two.Kubectl(t, "get", "--raw", "/readyz") // still ready
	t.Run("the end of its input stops a control plane", func(t *testing.T) {
		two.Stdin.Close()
		if err := two.Command.Wait(); err != nil {
			t.Errorf("exit: %v", err)
		}
		two.AssertGone(t)
	})
}

func TestOneControlPlane(t *testing.T) {
	plane := planetest.Start(t)

	t.Run("client and server have the version of the selected Kubernetes", func(t *testing.T) {
		printed, err := exec.Command(planetest.Built(t, "kube-apiserver"), "--version").Output()
		// Without the flags of scripts/go-build, a compiled program calls itself v0.0.0.
		selected := regexp.MustCompile(`v1\.\d+\.\d+`).FindString(string(printed))
		if err != nil || selected == "" {
			t.Fatalf("kube-apiserver --version printed %q: %v", printed, err)
		}
		version := plane.Kubectl(t, "version")
		for _, line := range []string{"Client Version: " + selected, "Server Version: " + selected} {
			if !strings.Contains(version, line) {
				t.Errorf("%q is not in %q", line, version)
			}
		}
	})
	t.Run("listens on 127.0.0.1 only", func(t *testing.T) {
		listeners := listeningAddresses(t, planetest.ProcessesOf(t, plane.Dir))
		if len(listeners) != 3 { // kube-apiserver, etcd's clients and peers
			t.Errorf("listeners: %v", listeners)
		}
		for _, address := range listeners {
			if address != "127.0.0.1" {
				t.Errorf("listens on %s", address)
			}
		}
	})
	t.Run("service account tokens work", func(t *testing.T) {
		plane.Kubectl(t, "create", "serviceaccount", "robot")
		token := strings.TrimSpace(plane.Kubectl(t, "create", "token", "robot"))
		who := plane.KubectlAs(t, "--token="+token, "auth", "whoami")
		if !strings.Contains(who, "system:serviceaccount:default:robot") {
			t.Errorf("the token is for another account: %s", who)
		}
	})
	t.Run("the garbage collector and the deletion of namespaces work", func(t *testing.T) {
		plane.Kubectl(t, "create", "namespace", "short")
		plane.Kubectl(t, "create", "configmap", "content", "-n", "short")
		plane.Kubectl(t, "delete", "namespace", "short", "--timeout=60s") // waits for the deletion
		owner := plane.Kubectl(t, "create", "configmap", "owner", "-o", "jsonpath={.metadata.uid}")
		plane.KubectlInput(t, `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"owned","namespace":"default",
			"ownerReferences":[{"apiVersion":"v1","kind":"ConfigMap","name":"owner","uid":"`+owner+`"}]}}`, "apply", "-f", "-")
		plane.Kubectl(t, "delete", "configmap", "owner")
		plane.Kubectl(t, "wait", "--for=delete", "configmap/owned", "--timeout=60s")
	})
	t.Run("the audit log contains the annotations of a request at once", func(t *testing.T) {
		plane.Kubectl(t, "create", "configmap", "audited")
		for _, event := range plane.AuditEvents(t) {
			if event.Verb != "create" || event.ObjectRef.Name != "audited" {
				continue
			}
			if event.Annotations["authorization.k8s.io/decision"] != "allow" || event.Stage != "ResponseComplete" {
				t.Errorf("event: %+v", event)
			}
			return
		}
		t.Error("the audit log has no event of the request")
	})
	t.Run("a killed supervisor leaves no process", func(t *testing.T) {
		if children := planetest.ProcessesOf(t, plane.Dir); len(children) != 4 { // including the supervisor
			t.Fatalf("processes: %v", children)
		}
		_ = plane.Command.Process.Kill()
		_ = plane.Command.Wait()
		plane.AssertGone(t)
	})
}

func TestGivenCAAndPrograms(t *testing.T) {
	assets := t.TempDir()
	for _, name := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kubectl"} {
		if err := os.Symlink(filepath.Join(filepath.Dir(planetest.Program(t)), name), filepath.Join(assets, name)); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("CONTROLPLANE_PROGRAMS", assets)
	ca, err := makeCA()
	if err != nil {
		t.Fatal(err)
	}
	files := t.TempDir()
	certFile, keyFile := filepath.Join(files, "ca.crt"), filepath.Join(files, "ca.key")
	writeFile(t, certFile, ca.certPEM)
	writeFile(t, keyFile, pemKey(t, "EC PRIVATE KEY", ca.key)) // as Talos writes the Kubernetes CA
	plane := planetest.Start(t, "--ca-cert", certFile, "--ca-key", keyFile)

	if plane.Bin != assets {
		t.Errorf("bin is %s", plane.Bin)
	}
	published := plane.Kubectl(t, "get", "configmap", "kube-root-ca.crt", "-n", "kube-system", "-o", `jsonpath={.data.ca\.crt}`)
	if strings.TrimSpace(published) != strings.TrimSpace(string(ca.certPEM)) {
		t.Errorf("the published root CA is not that of the flags: %s", published)
	}
	if content, err := os.ReadFile(plane.CAFile); err != nil || !bytes.Equal(content, ca.certPEM) {
		t.Errorf("caFile is not the CA of the flags (%v)", err)
	}
	person, err := ca.issueClient("person", "system:masters")
	if err != nil {
		t.Fatal(err)
	}
	certFile, keyFile = filepath.Join(files, "person.crt"), filepath.Join(files, "person.key")
	writeFile(t, certFile, person.certPEM)
	writeFile(t, keyFile, person.keyPEM)
	who := plane.KubectlAs(t, "--client-certificate="+certFile, "--client-key="+keyFile, "auth", "whoami")
	if !strings.Contains(who, "person") {
		t.Errorf("a client certificate of this CA has another user: %s", who)
	}
	t.Run("an ended process is reported", func(t *testing.T) {
		for pid, command := range planetest.ProcessesOf(t, plane.Dir) {
			if strings.Contains(command, "/etcd\x00") {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		err := plane.Command.Wait()
		if err == nil || !strings.Contains(plane.Stderr.String(), "etcd ended unexpectedly (signal: killed)") {
			t.Errorf("exit %v, stderr %q", err, plane.Stderr.String())
		}
		plane.AssertGone(t)
	})
}

// etcd 3.4 answers like this.
func TestARejectedFlagIsReportedBeforeALongHelp(t *testing.T) {
	const cause = "flag provided but not defined: -socket-reuse-port"
	programs := t.TempDir()
	for name, script := range map[string]string{
		"etcd":                    "echo '" + cause + "'; seq 200; exit 2",
		"kube-apiserver":          "exec sleep 600",
		"kube-controller-manager": "exec sleep 600",
		"kubectl":                 "exit 1",
	} {
		if err := os.WriteFile(filepath.Join(programs, name), []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(planetest.Program(t), "start", "--dir", t.TempDir())
	cmd.Env = append(os.Environ(), "CONTROLPLANE_PROGRAMS="+programs)
	if _, err := cmd.StdinPipe(); err != nil { // the end of its input would stop it
		t.Fatal(err)
	}
	output, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(output), cause) || strings.Count(string(output), "\n") > 20 {
		t.Errorf("%v: %s", err, output)
	}
}

func TestInvalidArguments(t *testing.T) {
	full := t.TempDir()
	writeFile(t, filepath.Join(full, "something"), nil)
	empty := t.TempDir()
	for _, test := range []struct {
		name string
		args []string
		env  string
		want string
	}{
		{"no folder", []string{"start"}, "", "--dir DIR is required"},
		{"a folder in use", []string{"start", "--dir", full}, "", "is not empty"},
		{"half a CA", []string{"start", "--dir", empty, "--ca-cert", "x"}, "", "--ca-cert and --ca-key belong together"},
		{"programs missing", []string{"start", "--dir", empty}, "CONTROLPLANE_PROGRAMS=" + full, "etcd is missing in " + full},
		{"another command", []string{"stop"}, "", "the only command is start"},
	} {
		t.Run(test.name, func(t *testing.T) {
			cmd := exec.Command(planetest.Program(t), test.args...)
			if cmd.Env = os.Environ(); test.env != "" {
				cmd.Env = append(cmd.Env, test.env)
			}
			output, err := cmd.CombinedOutput()
			var exit *exec.ExitError
			if !errors.As(err, &exit) || !strings.Contains(string(output), test.want) {
				t.Errorf("%v: %s", err, output)
			}
		})
	}
}

func writeFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path, content, 0o600); err != nil {
		t.Fatal(err)
	}
}

func pemKey(t *testing.T, label string, key any) []byte {
	t.Helper()
	der, err := marshalKey(label, key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der})
}
