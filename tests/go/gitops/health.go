package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/google/cel-go/cel"
	lua "github.com/yuin/gopher-lua"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"
)

// A check is an entry of healthCheckExprs.
type check struct{ Kind, InProgress, Failed, Current string }

// printHealth prints a line for each object: its kind, and the verdicts of Flux and of Argo CD.
func printHealth(folder string, objects []map[string]any) error {
	checks, script, err := readChecks(folder)
	if err != nil {
		return err
	}
	for _, object := range objects {
		flux, err := fluxHealth(checks, object)
		if err != nil {
			return err
		}
		argo, _, err := argoHealth(script, object)
		if err != nil {
			return err
		}
		fmt.Println(object["kind"], flux, argo)
	}
	return nil
}

// readChecks returns the expressions for Flux and the script for Argo CD.
func readChecks(folder string) ([]check, string, error) {
	var kustomization struct {
		Spec struct{ HealthCheckExprs []check }
	}
	if err := readLast(filepath.Join(folder, "flux/prod.yaml"), &kustomization); err != nil {
		return nil, "", err
	}
	var settings struct{ Data map[string]string }
	if err := readLast(filepath.Join(folder, "argocd/health.yaml"), &settings); err != nil {
		return nil, "", err
	}
	var scripts map[string]map[string]string
	if err := yaml.Unmarshal([]byte(settings.Data["resource.customizations"]), &scripts); err != nil {
		return nil, "", err
	}
	return kustomization.Spec.HealthCheckExprs, scripts["ichor.maesh.dev/*"]["health.lua"], nil
}

// readLast decodes the last document of a file.
func readLast(path string, into any) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	documents := strings.Split(string(text), "\n---\n")
	return yaml.Unmarshal([]byte(documents[len(documents)-1]), into)
}

// fluxHealth follows the order of Flux's RFC 0009.
func fluxHealth(checks []check, object map[string]any) (string, error) {
	generation, _, _ := unstructured.NestedFieldNoCopy(object, "metadata", "generation")
	if observed, _, _ := unstructured.NestedFieldNoCopy(object, "status", "observedGeneration"); observed != generation {
		return "InProgress", nil
	}
	for _, check := range checks {
		for _, step := range [][2]string{{"InProgress", check.InProgress}, {"Failed", check.Failed}, {"Current", check.Current}} {
			if check.Kind != object["kind"] || step[1] == "" {
				continue
			}
			if holds, err := evaluate(step[1], object); holds || err != nil {
				return step[0], err
			}
		}
	}
	return "InProgress", nil
}

func evaluate(expression string, object map[string]any) (bool, error) {
	environment, err := cel.NewEnv()
	if err != nil {
		return false, err
	}
	parsed, issues := environment.Parse(expression)
	if issues.Err() != nil {
		return false, issues.Err()
	}
	program, err := environment.Program(parsed)
	if err != nil {
		return false, err
	}
	result, _, err := program.Eval(object)
	return err == nil && result.Value() == true, err
}

// argoHealth returns the status and the message. It uses the interpreter of Argo CD, without the libraries that Argo CD withholds.
func argoHealth(script string, object map[string]any) (string, string, error) {
	state := lua.NewState(lua.Options{SkipOpenLibs: true})
	defer state.Close()
	lua.OpenBase(state)
	state.SetGlobal("obj", toLua(state, object))
	if err := state.DoString(script); err != nil {
		return "", "", err
	}
	result := state.Get(-1)
	return state.GetField(result, "status").String(), state.GetField(result, "message").String(), nil
}

func toLua(state *lua.LState, value any) lua.LValue {
	table := state.NewTable()
	switch value := value.(type) {
	case nil:
		return lua.LNil
	case bool:
		return lua.LBool(value)
	case float64:
		return lua.LNumber(value)
	case string:
		return lua.LString(value)
	case []any:
		for _, item := range value {
			table.Append(toLua(state, item))
		}
	case map[string]any:
		for key, field := range value {
			table.RawSetString(key, toLua(state, field))
		}
	}
	return table
}
