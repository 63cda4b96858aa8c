// Package manifests tests the folder manifests/ on a real API server: it can be applied repeatedly, and its policies and roles apply
// without the webhook.
package manifests

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

const (
	controller = "--as=system:serviceaccount:ichor-system:ichor-controller"

	request = `apiVersion: ichor.maesh.dev/v1alpha1
kind: MachineReclaim
metadata: {NAME, namespace: ichor-system}
spec: {address: 10.5.0.7, clusterRef: {name: prod}, clusterCredentials: true}
`
	cluster = `apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosCluster
metadata: {name: prod, namespace: ichor-system}
spec: {endpoint: "https://10.5.0.2:6443", talosVersion: v1.13.5, kubernetesVersion: v1.37.2, secretsBundleRef: {name: prod}, kubernetesAccess: self}
`
)

func named(name string) string { return strings.ReplaceAll(request, "NAME", "name: "+name) }

func base() string   { return filepath.Join(planetest.Root(), "manifests/base") }
func ground() string { return filepath.Join(planetest.Root(), "manifests/overlays/ground") }

// kubebuilder#3370: a CRD that is too large cannot be applied client-side. kubernetes#121162: a CRD that exceeds the CEL budget cannot be
// applied at all.
func TestRepeatedApply(t *testing.T) {
	plane := withoutWebhook(t)
	for _, how := range [][]string{{}, {}, {"--server-side"}, {"--server-side"}, {}} {
		plane.Kubectl(t, append([]string{"apply", "-k", base()}, how...)...) // a conflict of field managers would fail
	}
	if differs, failure, ok := plane.KubectlOutcome(t, "", "diff", "-k", base()); !ok {
		t.Errorf("kubectl diff: %s%s", differs, failure)
	}

	// The API server's own response has the annotations and the managed fields, but not kubectl's indentation.
	var crds struct{ Items []json.RawMessage }
	response := plane.Kubectl(t, "get", "--raw", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions")
	if err := json.Unmarshal([]byte(response), &crds); err != nil {
		t.Fatal(err)
	}
	for _, crd := range crds.Items {
		if len(crd) > 200_000 {
			t.Errorf("a CRD has %d bytes: %.200s", len(crd), crd)
		}
	}
	t.Run("policies pass the API server's type check", func(t *testing.T) {
		repeatTypeCheck(t, plane)
		warnings := plane.Kubectl(t, "get", "validatingadmissionpolicies",
			"-o", "jsonpath={.items[*].status.typeChecking.expressionWarnings}")
		if warnings != "" {
			t.Error(warnings)
		}
	})
	t.Run("the caBundle of the controller is kept", func(t *testing.T) {
		bundle := `[{"op":"add","path":"/webhooks/0/clientConfig/caBundle","value":"` + serving().caBundle() + `"}]`
		plane.Kubectl(t, "patch", "validatingwebhookconfiguration", "ichor", "--type=json", "-p", bundle)
		for _, how := range [][]string{{}, {"--server-side"}} {
			plane.Kubectl(t, append([]string{"apply", "-k", base()}, how...)...)
		}
		kept := plane.Kubectl(t, "get", "validatingwebhookconfiguration", "ichor",
			"-o", "jsonpath={.webhooks[0].clientConfig.caBundle}")
		if kept != serving().caBundle() {
			t.Errorf("caBundle is %q", kept)
		}
	})
}

// repeatTypeCheck makes Kubernetes check all policies against the schemas of the CRDs. It checks each generation only once, and an
// installation creates the policies just after the CRDs. If their schemas are not published by then, the check reports params as undeclared.
func repeatTypeCheck(t *testing.T, plane *planetest.Plane) {
	t.Helper()
	kinds := strings.Fields(plane.Kubectl(t, "get", "crds", "-o", "jsonpath={.items[*].spec.names.kind}"))
	planetest.Eventually(t, func() (string, bool) {
		schemas, failure, _ := plane.KubectlOutcome(t, "", "get", "--raw", "/openapi/v3/apis/ichor.maesh.dev/v1alpha1")
		for _, kind := range kinds {
			if !strings.Contains(schemas, `"dev.maesh.ichor.v1alpha1.`+kind+`":`) {
				return "the schema of " + kind + " is not published. " + failure, false
			}
		}
		return "", true
	})
	awaitCheck := func() {
		plane.Kubectl(t, "wait", "validatingadmissionpolicies", "--all", "--for=jsonpath={.status.observedGeneration}", "--timeout=60s")
	}
	awaitCheck() // a first check that is still running would overwrite the cleared status
	policies := strings.Fields(plane.Kubectl(t, "get", "validatingadmissionpolicies", "-o", "name"))
	plane.Kubectl(t, append([]string{"patch", "--subresource=status", "--type=merge", "-p", `{"status":null}`}, policies...)...)
	awaitCheck()
}

// The policies apply without the webhook, for every way to identify a user and to send a change.
func TestPoliciesWithoutWebhook(t *testing.T) {
	plane := withoutWebhook(t)
	admin := []string{}

	const (
		noVerb   = `requires verb "reclaim" on machinereclaims.ichor.maesh.dev (granted by role ichor-operator)`
		tooEarly = "spec.confirmUUID may not be set on create"
		unseen   = "spec.confirmUUID may not be set before the machine is inspected"
		notYours = "cannot write the status of machinereclaims.ichor.maesh.dev"
	)
	patch := func(kind, text string, more ...string) []string {
		return append([]string{"patch", "machinereclaim", "one", "-n", "ichor-system", "--type=" + kind, "-p", text}, more...)
	}
	withConsent := strings.Replace(named("early"), "clusterCredentials: true", `clusterCredentials: true, confirmUUID: "x"`, 1)
	forced := strings.Replace(named("one"), "clusterCredentials: true", "clusterCredentials: true, force: true", 1)
	nothing := `{"status":{"phase":"Done"}}`

	inForce(t, plane, noVerb, named("probe"), append(nora, "create", "-f", "-")...)

	attempts(t, plane, []attempt{
		{"no verb", nora, create, named("one"), noVerb},
		{"no verb, generated name", nora, create, strings.ReplaceAll(request, "NAME", "generateName: r-"), noVerb},
		{"no verb, server-side apply", nora, []string{"apply", "--server-side", "-f", "-"}, named("one"), noVerb},
		{"consent before inspection", gus, create, withConsent, tooEarly},
		{"consent before inspection, by an administrator", admin, create, withConsent, tooEarly},
		{"verb through a group", gus, create, named("one"), ""},
		{"verb through a group, generated name", gus, create, strings.ReplaceAll(request, "NAME", "generateName: r-"), ""},
		{"label without the verb", nora, patch("merge", `{"metadata":{"labels":{"a":"b"}}}`), "", ""},
		{"finalizer without the verb", nora, patch("merge", `{"metadata":{"finalizers":["a.example/b"]}}`), "", ""},
		{"consent without the verb", nora, patch("merge", `{"spec":{"confirmUUID":"x"}}`), "", noVerb},
		{"force without the verb, JSON patch", nora, patch("json", `[{"op":"add","path":"/spec/force","value":true}]`), "", noVerb},
		{"force without the verb, server-side apply", nora, []string{"apply", "--server-side", "--force-conflicts", "-f", "-"}, forced, noVerb},
		{"consent with the verb, before the inspection", gus, patch("merge", `{"spec":{"confirmUUID":"x"}}`), "", unseen},
		{"force with the verb", gus, patch("merge", `{"spec":{"force":true}}`), "", ""},
		{"forged status by a user with the RBAC right", nora, patch("merge", nothing, "--subresource=status"), "", notYours},
		{"forged status by an administrator", admin, patch("merge", nothing, "--subresource=status"), "", notYours},
		{"forged status, server-side apply", admin, []string{"apply", "--server-side", "--subresource=status", "-f", "-"},
			named("one") + "status: {phase: Done}\n", notYours},
		{"deletion with a finalizer", admin, []string{"delete", "machinereclaim", "one", "-n", "ichor-system", "--wait=false"}, "", ""},
		{"spec during the deletion", nora, patch("merge", `{"spec":{"force":false}}`), "", noVerb},
		{"finalizer removed during the deletion", nora, patch("merge", `{"metadata":{"finalizers":null}}`), "", ""},
	})
	t.Run("the audit log contains refusals", func(t *testing.T) {
		for _, event := range plane.AuditEvents(t) {
			failure := event.Annotations["validation.policy.admission.k8s.io/validation_failure"]
			if strings.Contains(failure, `user \"nora\" cannot reclaim the machine at 10.5.0.7`) {
				return
			}
		}
		t.Error("no audit event contains the refusal")
	})
}
