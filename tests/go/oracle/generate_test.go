package main

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// oracle runs the program and decodes its output into result.
func oracle(t *testing.T, result any, args ...string) int {
	t.Helper()

	var stdout, stderr bytes.Buffer

	code := run(t.Context(), args, &stdout, &stderr)

	if code == 2 {
		t.Fatalf("oracle %q: %s", args, stderr.String())
	}

	if err := json.Unmarshal(stdout.Bytes(), result); err != nil {
		t.Fatalf("oracle %q did not print JSON: %v\n%s", args, err, stdout.String())
	}

	return code
}

// produce runs a command that creates a document, and returns the path of its file.
func produce(t *testing.T, args ...string) string {
	t.Helper()

	file := filepath.Join(t.TempDir(), args[0])

	var printed document

	if code := oracle(t, &printed, append(args, "--out", file)...); code != 0 || printed.File != file {
		t.Fatalf("oracle %q: exit code %d, %+v", args, code, printed)
	}

	return file
}

func genConfigFile(t *testing.T, bundle, role string) string {
	t.Helper()

	return produce(t, "gen-config", "--secrets", bundle, "--cluster", "demo", "--endpoint", "https://10.5.0.2:6443", "--role", role)
}

// readYAML reads the first document of a file.
func readYAML(t *testing.T, file string) map[string]any {
	t.Helper()

	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}

	var document map[string]any

	if err := yaml.NewDecoder(bytes.NewReader(text)).Decode(&document); err != nil {
		t.Fatal(err)
	}

	return document
}

// at returns the value at these keys, or nil if a key is missing.
func at(value any, keys ...string) any {
	for _, key := range keys {
		fields, _ := value.(map[string]any)
		value = fields[key]
	}

	return value
}

func TestGenSecretsHasTheFormatOfTalosctl(t *testing.T) {
	bundle := readYAML(t, produce(t, "gen-secrets"))

	for _, path := range [][]string{
		{"cluster", "id"},
		{"cluster", "secret"},
		{"secrets", "bootstraptoken"},
		{"secrets", "secretboxencryptionsecret"},
		{"trustdinfo", "token"},
		{"certs", "etcd", "key"},
		{"certs", "k8s", "key"},
		{"certs", "k8saggregator", "key"},
		{"certs", "k8sserviceaccount", "key"},
		{"certs", "os", "crt"},
		{"certs", "os", "key"},
	} {
		if text, _ := at(bundle, path...).(string); text == "" {
			t.Errorf("the bundle has no %s", strings.Join(path, "."))
		}
	}

	other := readYAML(t, produce(t, "gen-secrets"))
	if at(bundle, "certs", "os", "key") == at(other, "certs", "os", "key") {
		t.Error("two bundles have the same CA key")
	}
}

func TestGenConfigOmitsTheCAKeyForWorkers(t *testing.T) {
	file := produce(t, "gen-secrets")
	bundle := readYAML(t, file)

	for _, role := range []string{"controlplane", "worker"} {
		config := readYAML(t, genConfigFile(t, file, role))

		if at(config, "machine", "type") != role {
			t.Errorf("%s: machine.type is %v", role, at(config, "machine", "type"))
		}

		if at(config, "machine", "ca", "crt") != at(bundle, "certs", "os", "crt") {
			t.Errorf("%s: machine.ca.crt is not the bundle's", role)
		}

		if at(config, "cluster", "id") != at(bundle, "cluster", "id") {
			t.Errorf("%s: cluster.id is not the bundle's", role)
		}

		key, _ := at(config, "machine", "ca", "key").(string)
		if (key != "") != (role == "controlplane") {
			t.Errorf("%s: machine.ca.key exists: %t", role, key != "")
		}
	}
}

func TestGenConfigMeasuresItsSpeed(t *testing.T) {
	var rate float64

	code := oracle(t, &rate, "gen-config", "--secrets", produce(t, "gen-secrets"), "--cluster", "demo",
		"--endpoint", "https://10.5.0.2:6443", "--role", "worker", "--repeat", "50ms")
	if code != 0 || rate < 1 {
		t.Errorf("exit code %d, %f per second", code, rate)
	}
}

func TestGenConfigRequiresTheTalosCA(t *testing.T) {
	bundle := readYAML(t, produce(t, "gen-secrets"))
	delete(bundle["certs"].(map[string]any), "os")

	text, err := yaml.Marshal(bundle)
	if err != nil {
		t.Fatal(err)
	}

	file := write(t, "bundle.yaml", text)

	var output failure

	code := oracle(t, &output, "gen-config", "--secrets", file, "--cluster", "demo", "--endpoint", "https://10.5.0.2:6443", "--role", "worker")
	if code != 1 || !strings.Contains(output.Message, "certs.os is required") {
		t.Errorf("exit code %d, %+v", code, output)
	}
}

func TestValidate(t *testing.T) {
	file := produce(t, "gen-secrets")
	good := map[string]string{"controlplane": genConfigFile(t, file, "controlplane"), "worker": genConfigFile(t, file, "worker")}

	for role, file := range good {
		var output validation

		if code := oracle(t, &output, "validate", "--file", file); code != 0 || !output.Valid {
			t.Errorf("%s as generated: exit code %d, %+v", role, code, output)
		}
	}

	text, err := os.ReadFile(good["worker"])
	if err != nil {
		t.Fatal(err)
	}

	worker := string(text)

	for name, test := range map[string]struct{ text, want string }{
		"no install disk":   {strings.Replace(worker, "disk: /dev/sda", `disk: ""`, 1), "either install disk or diskSelector should be defined"},
		"no endpoint":       {strings.Replace(worker, "endpoint: https://10.5.0.2:6443", `endpoint: ""`, 1), "invalid controlplane endpoint"},
		"unknown field":     {strings.Replace(worker, "    type: worker", "    type: worker\n    flavour: sweet", 1), "unknown keys found"},
		"unknown kind":      {worker + "---\napiVersion: v1alpha1\nkind: NoSuchConfig\n", "not registered"},
		"only another kind": {"apiVersion: v1alpha1\nkind: HostnameConfig\nhostname: a\n", "no v1alpha1 document"},
		"not YAML":          {"{", "yaml"},
		"empty":             {"", "config not found"},
	} {
		t.Run(name, func(t *testing.T) {
			if test.text == worker {
				t.Fatal("the test did not change the configuration")
			}

			var output validation

			code := oracle(t, &output, "validate", "--file", write(t, "config.yaml", []byte(test.text)))
			if code != 1 || output.Valid || !strings.Contains(output.Error, test.want) {
				t.Errorf("exit code %d, %+v, want %q", code, output, test.want)
			}
		})
	}
}

func write(t *testing.T, name string, text []byte) string {
	t.Helper()

	file := filepath.Join(t.TempDir(), name)

	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}

	return file
}
