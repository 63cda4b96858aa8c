package manifests

import "testing"

// Uninstalls Ichor as docs/guides/upgrade-ichor.md describes for kustomize and install.yaml, also if a part is gone already.
func TestUninstallWithKustomize(t *testing.T) {
	t.Parallel() // runs after all other tests, so that none of them has to install Ichor again
	for _, test := range []struct {
		name  string
		first []string
	}{
		{"in one step", []string{"get", "ichor", "-A"}},
		{"the namespace first", []string{"delete", "namespace", "ichor-system", "--timeout=60s"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			plane := withoutWebhook(t)
			plane.Kubectl(t, "apply", "-R", "-f", examples())
			plane.Kubectl(t, "create", "secret", "generic", "prod-secrets", "-n", "ichor-system") // protected by the policy ichor-bundles
			plane.Kubectl(t, "apply", "-k", base())                                               // with the webhook configurations
			installation.plane = nil
			plane.Kubectl(t, test.first...)
			plane.Kubectl(t, "delete", "-k", base(), "--ignore-not-found", "--timeout=120s")
			if left := plane.Kubectl(t, "get", "namespace", "--ignore-not-found", "ichor-system"); left != "" {
				t.Error(left)
			}
		})
	}
}
