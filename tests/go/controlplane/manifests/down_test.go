package manifests

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

// kubernetes#109964, cozystack#3125: while the webhook is down, only requests for Ichor's objects are refused, and the webhook can be
// repaired. It is always down here, because there is no kubelet.
func TestWebhookDown(t *testing.T) {
	plane := withoutWebhook(t)
	plane.Kubectl(t, "apply", "-R", "-f", examples())
	plane.Kubectl(t, "apply", "-k", base()) // with the webhook configurations
	inForce(t, plane, "failed calling webhook", named("probe"), create...)
	refused := func(t *testing.T, want, input string, args ...string) {
		t.Helper()
		began := time.Now()
		_, refusal, ok := plane.KubectlOutcome(t, input, args...)
		if ok || !strings.Contains(refusal, want) {
			t.Errorf("admitted %v: %s", ok, refusal)
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the refusal took %s", took)
		}
	}

	t.Run("other objects can be written", func(t *testing.T) {
		for _, other := range []string{
			`{"apiVersion":"v1","kind":"Pod","metadata":{"name":"a","namespace":"default"},"spec":{"containers":[{"name":"a","image":"a"}]}}`,
			`{"apiVersion":"v1","kind":"Node","metadata":{"name":"a"}}`,
			`{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a","namespace":"ichor-system"}}`,
			`{"apiVersion":"coordination.k8s.io/v1","kind":"Lease","metadata":{"name":"a","namespace":"ichor-system"}}`,
			`{"apiVersion":"v1","kind":"Secret","metadata":{"name":"a","namespace":"ichor-system"}}`,
		} {
			plane.KubectlInput(t, other, "apply", "-f", "-")
		}
	})
	t.Run("every kind of Ichor is refused", func(t *testing.T) {
		judged := strings.Fields(plane.Kubectl(t, "get", "validatingwebhookconfiguration", "ichor",
			"-o", "jsonpath={.webhooks[*].rules[*].resources[*]}"))
		if len(judged) == 0 {
			t.Fatal("the webhook configuration has no rule")
		}
		examples := exampleFiles(t, plane)
		for _, resource := range judged {
			example, ok := examples[resource]
			if !ok {
				t.Errorf("there is no example of %s", resource)
				continue
			}
			refused(t, "failed calling webhook", "", "create", "--dry-run=server", "-f", example)
			refused(t, "failed calling webhook", "", "label", resource, "--all", "-n", "ichor-system", "a=b")
		}
	})
	t.Run("the policies apply", func(t *testing.T) {
		for resource := range exampleFiles(t, plane) {
			name := strings.Fields(plane.Kubectl(t, "get", resource, "-n", "ichor-system", "-o", "name"))[0]
			status := []string{"patch", name, "-n", "ichor-system", "--type=merge", "--subresource=status", "-p", `{"status":{"observedGeneration":9}}`}
			refused(t, "cannot write the status of "+resource+".ichor.maesh.dev", "", status...)
			plane.Kubectl(t, append(status, controller, everyRight)...) // the controller can still write the status
		}
	})
	// TestUninstallWithKustomize deletes the namespace in this state.
	t.Run("the installation can be repaired", func(t *testing.T) {
		plane.Kubectl(t, "rollout", "restart", "deployment/ichor-controller", "-n", "ichor-system")
		plane.Kubectl(t, "apply", "-k", base())
	})
}

// exampleFiles returns the path of an example for each resource.
func exampleFiles(t *testing.T, plane *planetest.Plane) map[string]string {
	t.Helper()
	names := plane.Kubectl(t, "get", "crds", "-o", `jsonpath={range .items[*]}{.spec.names.kind}={.spec.names.plural} {end}`)
	plural := map[string]string{}
	for _, crd := range strings.Fields(names) {
		kind, resource, _ := strings.Cut(crd, "=")
		plural[kind] = resource
	}
	files := map[string]string{}
	err := filepath.WalkDir(examples(), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".yaml" {
			return err
		}
		content, err := os.ReadFile(path)
		for _, kind := range regexp.MustCompile(`(?m)^kind: (\w+)$`).FindAllStringSubmatch(string(content), -1) {
			files[plural[kind[1]]] = path
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
