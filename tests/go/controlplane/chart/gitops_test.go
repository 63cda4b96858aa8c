package chart

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// The examples install this version of the chart, with values that it accepts.
func TestGitOpsExamplesFitTheChart(t *testing.T) {
	t.Parallel()
	flux := objects(t, string(file(t, "manifests/gitops/flux/ichor.yaml")))
	argo := objects(t, string(file(t, "manifests/gitops/argocd/applications.yaml")))["Application ichor"]
	want := regexp.MustCompile(`(?m)^version: (.+)$`).FindSubmatch(file(t, "manifests/chart/Chart.yaml"))[1]
	for _, example := range [][2]any{
		{flux["OCIRepository ichor"].at("spec", "ref", "tag"), flux["HelmRelease ichor"].at("spec", "values")},
		{argo.at("spec", "source", "targetRevision"), argo.at("spec", "source", "helm", "valuesObject")},
	} {
		values := filepath.Join(t.TempDir(), "values.yaml")
		if err := os.WriteFile(values, []byte(text(example[1].(map[string]any))), 0o600); err != nil {
			t.Fatal(err)
		}
		if image := container(objects(t, rendered(t, "-f", values)))["image"]; example[0] != string(want) || image != "registry.internal/ichor:v"+string(want) {
			t.Errorf("chart %v with image %v", example[0], image)
		}
	}
}

// These settings keep half of a commit from the machines, and let a revert through [whole-commits].
func TestArgoCDPrunesLastAndRetriesTheNewestCommit(t *testing.T) {
	t.Parallel()
	argo := objects(t, string(file(t, "manifests/gitops/argocd/applications.yaml")))["Application talos-prod"]
	for _, row := range [][2]any{
		{argo.at("spec", "source", "directory", "recurse"), "true"},
		{argo.at("spec", "syncPolicy", "retry", "refresh"), "true"},
		{argo.at("spec", "syncPolicy", "retry", "backoff"), "map[duration:5s factor:1]"},
		{argo.at("spec", "syncPolicy", "syncOptions"), "[ServerSideApply=true PruneLast=true ApplyOutOfSyncOnly=true PrunePropagationPolicy=background]"},
	} {
		if fmt.Sprint(row[0]) != row[1] {
			t.Errorf("got %v, want %v", row[0], row[1])
		}
	}
}
