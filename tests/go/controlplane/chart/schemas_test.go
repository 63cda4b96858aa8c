package chart

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"sigs.k8s.io/yaml"
)

const manifestsFolder = "../../../../manifests/"

func TestSchemasAcceptTheExamplesAndRefuseATypo(t *testing.T) {
	t.Parallel()
	kinds := map[string]bool{}
	for _, pattern := range []string{"examples/*.yaml", "examples/*/*.yaml"} {
		paths, err := filepath.Glob(manifestsFolder + pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, path := range paths {
			for document := range bytes.SplitSeq(file(t, strings.TrimLeft(path, "./")), []byte("\n---\n")) {
				var example map[string]any
				if err := yaml.Unmarshal(document, &example); err != nil {
					t.Fatal(err)
				}
				if example["apiVersion"] == "ichor.maesh.dev/v1alpha1" {
					kinds[example["kind"].(string)] = true
					checkWithSchema(t, path, example)
				}
			}
		}
	}
	if len(kinds) != 8 {
		t.Errorf("the examples have the kinds %v", kinds)
	}
}

func checkWithSchema(t *testing.T, path string, example map[string]any) {
	t.Helper()
	schema, err := jsonschema.NewCompiler().Compile(manifestsFolder + "schemas/" + strings.ToLower(example["kind"].(string)) + "_v1alpha1.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := schema.Validate(example); err != nil {
		t.Errorf("%s: %v", path, err)
	}
	example["spec"].(map[string]any)["pasued"] = true
	if err := schema.Validate(example); err == nil || !strings.Contains(err.Error(), "pasued") {
		t.Errorf("%s with a typo: %v", path, err)
	}
}
