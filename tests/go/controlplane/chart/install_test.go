package chart

import (
	"encoding/base64"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

func TestMain(m *testing.M) {
	defer planetest.StopShared()
	m.Run()
}

// release runs Helm against the control plane.
func release(t *testing.T, plane *planetest.Plane, args ...string) string {
	t.Helper()
	out, errors, ok := helm(t, append(args, "-n", "ichor-system", "--kubeconfig", plane.Kubeconfig)...)
	if !ok {
		t.Fatalf("helm %v: %s", args, errors)
	}
	return out
}

// withNamespace returns the control plane with the namespace that docs/guides/install.md creates before the installation.
func withNamespace(t *testing.T) *planetest.Plane {
	t.Helper()
	plane := planetest.Shared(t)
	plane.Kubectl(t, "apply", "-f", filepath.Join(planetest.Root(), "manifests/base/namespace.yaml"))
	return plane
}

// withObjects creates one of each example without the webhook.
func withObjects(t *testing.T, plane *planetest.Plane) {
	t.Helper()
	kept := map[string]string{}
	for _, kind := range []string{"validatingwebhookconfiguration", "mutatingwebhookconfiguration"} {
		kept[kind] = plane.Kubectl(t, "get", kind, "ichor", "-o", "jsonpath={.webhooks}")
		plane.Kubectl(t, "patch", kind, "ichor", "--type=json", "-p", `[{"op":"replace","path":"/webhooks","value":[]}]`)
	}
	// The API server stops calling the webhooks after a short delay.
	plane.KubectlEventually(t, "", "apply", "-R", "-f", filepath.Join(planetest.Root(), "manifests/examples"))
	for kind, webhooks := range kept {
		plane.Kubectl(t, "patch", kind, "ichor", "--type=json", "-p", `[{"op":"replace","path":"/webhooks","value":`+webhooks+`}]`)
	}
}

// gone deletes the namespace. This must not require the webhook, which cannot respond without a kubelet.
func gone(t *testing.T, plane *planetest.Plane) {
	t.Helper()
	plane.Kubectl(t, "delete", "namespace", "ichor-system", "--timeout=60s")
	if left := plane.Kubectl(t, "get", "namespace", "--ignore-not-found", "ichor-system"); left != "" {
		t.Error(left)
	}
}

// crds returns the names of Ichor's CRDs in the cluster.
func crds(t *testing.T, plane *planetest.Plane) []string {
	t.Helper()
	all := strings.Fields(plane.Kubectl(t, "get", "crds", "-o", "name"))
	return slices.DeleteFunc(all, func(name string) bool { return !strings.HasSuffix(name, ".ichor.maesh.dev") })
}

func TestInstallUpgradeUninstall(t *testing.T) {
	plane := withNamespace(t)
	release(t, plane, "install", "ichor", chart())

	t.Run("an upgrade keeps the caBundle and updates the CRDs", func(t *testing.T) {
		ca, err := os.ReadFile(plane.CAFile)
		if err != nil {
			t.Fatal(err)
		}
		caBundle := base64.StdEncoding.EncodeToString(ca)
		bundle := `[{"op":"add","path":"/webhooks/0/clientConfig/caBundle","value":"` + caBundle + `"}]`
		plane.Kubectl(t, "patch", "validatingwebhookconfiguration", "ichor", "--type=json", "-p", bundle)
		plane.Kubectl(t, "wait", "--for=condition=Established", "crd", "-l", "app.kubernetes.io/name=ichor")
		release(t, plane, "upgrade", "ichor", newer(t), "--set=replicas=3")
		for want, from := range map[string][]string{
			caBundle: {"validatingwebhookconfiguration", "ichor", "-o", "jsonpath={.webhooks[0].clientConfig.caBundle}"},
			"3":      {"deployment", "ichor-controller", "-n", "ichor-system", "-o", "jsonpath={.spec.replicas}"},
			"newer":  {"crd", "talosclusters.ichor.maesh.dev", "-o", "jsonpath={.spec.names.shortNames[1]}"},
		} {
			if got := plane.Kubectl(t, append([]string{"get"}, from...)...); got != want {
				t.Errorf("%v is %q, not %q", from, got, want)
			}
		}
	})

	withObjects(t, plane)
	installed := crds(t, plane)
	release(t, plane, "uninstall", "ichor")
	t.Run("only the CRDs and the objects are kept", func(t *testing.T) {
		var left []string
		for kind, of := range map[string]string{
			"all,networkpolicies,poddisruptionbudgets,serviceaccounts,roles,rolebindings":                             "ichor-system",
			"validatingwebhookconfigurations,mutatingwebhookconfigurations,validatingadmissionpolicies":               "",
			"validatingadmissionpolicybindings,clusterroles,clusterrolebindings,customresourcedefinitions,namespaces": "",
		} {
			args := []string{"get", kind, "-l", "app.kubernetes.io/name=ichor", "-o", "name"}
			if of != "" {
				args = append(args, "-n", of)
			}
			for _, name := range strings.Fields(plane.Kubectl(t, args...)) {
				// The Pods and ReplicaSets of the Deployment are deleted in the background.
				if !strings.HasPrefix(name, "pod/") && !strings.HasPrefix(name, "replicaset.apps/") {
					left = append(left, name)
				}
			}
		}
		slices.Sort(left)
		if !slices.Equal(left, installed) {
			t.Errorf("left: %v instead of %v", left, installed)
		}
		if plane.Kubectl(t, "get", "talosmachines", "-n", "ichor-system", "-o", "name") == "" {
			t.Error("the machines were deleted")
		}
	})
	t.Run("the chart can be installed again", func(t *testing.T) {
		release(t, plane, "install", "ichor", chart())
		release(t, plane, "uninstall", "ichor")
	})
	t.Run("the namespace can be deleted", func(t *testing.T) { gone(t, plane) })
	t.Run("the CRDs can be deleted", func(t *testing.T) {
		plane.Kubectl(t, "get", "ichor", "-A") // as docs/guides/upgrade-ichor.md describes for Kubernetes 1.37
		plane.Kubectl(t, "delete", "crd", "-l", "app.kubernetes.io/name=ichor", "--timeout=120s")
	})
}

// Helm stores a release in a Secret, which holds 1 MiB. Half of it is left for the values of users.
func TestTheReleaseFitsIntoASecret(t *testing.T) {
	plane := withNamespace(t)
	withForeignCRDs(t, plane)
	release(t, plane, "install", "ichor", chart(), everything, "--set=crds.keep=false")
	stored := plane.Kubectl(t, "get", "secret", "sh.helm.release.v1.ichor.v1", "-n", "ichor-system", "-o", "jsonpath={.data.release}")
	size := base64.StdEncoding.DecodedLen(len(stored))
	t.Logf("the release has %d KiB", size>>10)
	if size < 50<<10 || size > 512<<10 {
		t.Fail()
	}
	plane.Kubectl(t, "wait", "--for=condition=Established", "crd", "-l", "app.kubernetes.io/name=ichor")
	plane.Kubectl(t, "get", "ichor", "-A")
	release(t, plane, "uninstall", "ichor", "--wait", "--timeout=60s")
}

// With crds.keep=false, Helm also deletes the CRDs and the objects.
func TestUninstallWithCRDs(t *testing.T) {
	plane := withNamespace(t)
	release(t, plane, "install", "ichor", chart(), "--set=crds.keep=false")
	plane.Kubectl(t, "wait", "--for=condition=Established", "crd", "-l", "app.kubernetes.io/name=ichor")
	withObjects(t, plane)
	release(t, plane, "uninstall", "ichor", "--wait", "--timeout=60s")
	if left := crds(t, plane); len(left) > 0 {
		t.Error(left)
	}
	gone(t, plane)
}

// newer returns the chart of a later version, in which TalosCluster has an additional short name.
func newer(t *testing.T) string {
	t.Helper()
	folder := filepath.Join(t.TempDir(), "chart")
	run(t, "cp", "-RL", chart(), folder)
	edit := func(name, old, new string) {
		path := filepath.Join(folder, name)
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if changed := strings.Replace(string(content), old, new, 1); changed == string(content) {
			t.Fatalf("%s does not contain %q", name, old)
		} else if err := os.WriteFile(path, []byte(changed), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	edit("Chart.yaml", "\nversion: ", "\nversion: 9")
	edit("files/crds/talosclusters.yaml", "shortNames:\n    - tc\n", "shortNames:\n    - tc\n    - newer\n")
	return folder
}
