package chart

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

// Sources from which scripts/chart-files copies the files of the chart.
var sources = map[string]string{
	"admission":  "manifests/base/admission",
	"crds":       "crds/yaml",
	"monitoring": "manifests/monitoring",
	"rbac":       "manifests/base/rbac",
}

// Some tools, such as Flux, unpack a chart without its symbolic links.
func TestChartFilesAreCopies(t *testing.T) {
	err := filepath.WalkDir(chart(), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && !entry.Type().IsRegular() {
			t.Errorf("%s is not a regular file (%v)", path, entry.Type())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	root := planetest.Root()
	for folder, source := range sources {
		copies := yamls(t, filepath.Join(chart(), "files", folder))
		originals := yamls(t, filepath.Join(root, source))
		delete(originals, "kustomization.yaml")
		if folder == "monitoring" {
			delete(originals, "servicemonitor.yaml") // a template of the chart
			originals["ichor.json"] = file(t, "manifests/monitoring/ichor.json")
			copies["ichor.json"] = file(t, "manifests/chart/files/monitoring/ichor.json")
		}
		for name, content := range originals {
			if !bytes.Equal(content, copies[name]) {
				t.Errorf("manifests/chart/files/%s/%s differs from %s: run scripts/chart-files (make generate does)", folder, name, source)
			}
		}
		for name := range copies {
			if originals[name] == nil {
				t.Errorf("manifests/chart/files/%s/%s has no source in %s: run scripts/chart-files (make generate does)", folder, name, source)
			}
		}
		if len(originals) < 2 {
			t.Errorf("only %d files in %s", len(originals), source)
		}
	}
}

func yamls(t *testing.T, folder string) map[string][]byte {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(folder, "*.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]byte{}
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		all[filepath.Base(path)] = content
	}
	return all
}

// If files are missing in the chart, the installation fails.
func TestChartWithMissingFilesIsRejected(t *testing.T) {
	t.Parallel()
	for _, lost := range []string{
		"files", "files/crds", "files/rbac", "files/rbac/controller.yaml", "files/rbac/people.yaml", "files/admission",
		"files/admission/webhooks.yaml", "files/monitoring/alerts.yaml", "files/monitoring/ichor.json",
	} {
		t.Run(lost, func(t *testing.T) {
			folder := filepath.Join(t.TempDir(), "chart")
			run(t, "cp", "-R", chart(), folder)
			if err := os.RemoveAll(filepath.Join(folder, lost)); err != nil {
				t.Fatal(err)
			}
			refused(t, folder, lost)
		})
	}
	t.Run("a file that is not YAML", func(t *testing.T) {
		folder := filepath.Join(t.TempDir(), "chart")
		run(t, "cp", "-R", chart(), folder)
		name := "files/rbac/controller.yaml"
		// Git writes this text instead of a symbolic link if the file system does not support them.
		if err := os.WriteFile(filepath.Join(folder, name), []byte("../../../base/rbac/controller.yaml"), 0o600); err != nil {
			t.Fatal(err)
		}
		refused(t, folder, name)
	})
}

func refused(t *testing.T, folder, name string) {
	t.Helper()
	_, refusal, ok := helm(t, "template", "ichor", folder, "-n", "ichor-system",
		"--set=monitoring.prometheusRule.enabled=true,monitoring.dashboard.enabled=true")
	if ok || !strings.Contains(refusal, name) {
		t.Errorf("rendered %v: %s", ok, refusal)
	}
}
