package chart

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

func chart() string { return filepath.Join(planetest.Root(), "manifests/chart") }

// helm runs Helm without access to the cluster and to the user's own settings.
func helm(t *testing.T, args ...string) (stdout, stderr string, ok bool) {
	t.Helper()
	cmd := exec.Command(planetest.Built(t, "helm"), args...)
	home := t.TempDir()
	cmd.Env = []string{"HOME=" + home, "KUBECONFIG=/dev/null", "GOGC=1000", "PATH=" + os.Getenv("PATH")}
	var out, errors bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errors
	err := cmd.Run()
	return out.String(), errors.String(), err == nil
}

// rendered returns the rendered chart.
func rendered(t *testing.T, args ...string) string {
	t.Helper()
	out, errors, ok := helm(t, append([]string{"template", "ichor", chart(), "-n", "ichor-system"}, args...)...)
	if !ok {
		t.Fatalf("helm template %v: %s", args, errors)
	}
	return out
}

type object map[string]any

func (o object) at(path ...string) any {
	var value any = map[string]any(o)
	for _, key := range path {
		inner, _ := value.(map[string]any)
		value = inner[key]
	}
	return value
}

// objects parses a stream of YAML documents. The keys are kind and name.
func objects(t *testing.T, stream string) map[string]object {
	t.Helper()
	all := map[string]object{}
	for _, document := range strings.Split("\n"+stream, "\n---\n") {
		var o object
		if err := yaml.Unmarshal([]byte(document), &o); err != nil {
			t.Fatalf("%v in\n%s", err, document)
		}
		if o == nil {
			continue // only comments
		}
		name := o["kind"].(string) + " " + o.at("metadata", "name").(string)
		if _, twice := all[name]; twice {
			t.Errorf("%s exists twice", name)
		}
		all[name] = o
	}
	return all
}

func run(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	var errors bytes.Buffer
	cmd.Stderr = &errors
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %v: %v: %s", program, args, err, errors.String())
	}
	return string(out)
}
