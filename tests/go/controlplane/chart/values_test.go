package chart

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"k8s.io/kubernetes/third_party/forked/golang/expansion"
	"sigs.k8s.io/yaml"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

// Strings that YAML, templates, Kubernetes or a registry might misinterpret.
var special = []string{
	"a: b", "info #x", "1e3", "0x1f", "true", "null", "~", `"q"`, "it's", "{a}", "*a", "- a", "a\nb: c", " a ", "$(POD_NAME)", "$$a", "{{ .Values }}",
	"é", "v0.1.0+build", "a/b", "http://a: b", "http://$(NODE_NAME):1/#a", strings.Repeat("a", 64), strings.Repeat("a", 300), "",
}

// Returns the rendered value for each value of type string. A path ends in [] for a list of strings and in {} for a map of strings.
// With [].name, it is a field of the objects in a list.
var renderedValues = map[string]func(all map[string]object) any{
	"image.repository": func(all map[string]object) any {
		return strings.TrimSuffix(fmt.Sprint(container(all)["image"]), ":"+fixedTag)
	},
	"image.tag": func(all map[string]object) any {
		return strings.TrimPrefix(fmt.Sprint(container(all)["image"]), "ichor:")
	},
	"image.digest": func(all map[string]object) any {
		return strings.TrimPrefix(fmt.Sprint(container(all)["image"]), "ichor@")
	},
	"imagePullSecrets[]": func(all map[string]object) any { return item(pod(all)["imagePullSecrets"], 0)["name"] },
	"log.filter":         func(all map[string]object) any { return argument(all, "--log-filter=") },
	"tracing.endpoint":   func(all map[string]object) any { return argument(all, "--otlp-endpoint=") },
	"extraArgs[]":        func(all map[string]object) any { return argument(all, "") },
	"extraEnv[].name":    func(all map[string]object) any { return item(container(all)["env"], 2)["name"] },
	"extraEnv[].value":   func(all map[string]object) any { return item(container(all)["env"], 2)["value"] },
	"certManager.issuerRef.name": func(all map[string]object) any {
		return all["Certificate ichor-webhook"].at("spec", "issuerRef", "name")
	},
	"certManager.issuerRef.group": func(all map[string]object) any {
		return all["Certificate ichor-webhook"].at("spec", "issuerRef", "group")
	},
	"backups.claims[]": func(all map[string]object) any {
		return object(item(pod(all)["volumes"], 2)).at("persistentVolumeClaim", "claimName")
	},
	"clientCA.configMap": func(all map[string]object) any {
		for _, volume := range pod(all)["volumes"].([]any) {
			if volume.(map[string]any)["name"] == "client-ca" {
				return object(volume.(map[string]any)).at("configMap", "name")
			}
		}
		return nil
	},
	"networkPolicy.apiServers[]": func(all map[string]object) any {
		rule := item(all["NetworkPolicy ichor-controller"].at("spec", "ingress"), 0)
		return object(item(rule["from"], 0)).at("ipBlock", "cidr")
	},
	"monitoring.serviceMonitor.interval": func(all map[string]object) any {
		return item(all["ServiceMonitor ichor"].at("spec", "endpoints"), 0)["interval"]
	},
	"monitoring.serviceMonitor.labels{}": func(all map[string]object) any { return all["ServiceMonitor ichor"].at("metadata", "labels", "a") },
	"monitoring.prometheusRule.labels{}": func(all map[string]object) any { return all["PrometheusRule ichor"].at("metadata", "labels", "a") },
	"monitoring.dashboard.labels{}":      func(all map[string]object) any { return all["ConfigMap ichor-dashboard"].at("metadata", "labels", "a") },
	"resources.requests{}":               func(all map[string]object) any { return object(container(all)).at("resources", "requests", "memory") },
	"resources.limits{}":                 func(all map[string]object) any { return object(container(all)).at("resources", "limits", "memory") },
	"priorityClassName":                  func(all map[string]object) any { return pod(all)["priorityClassName"] },
	"podAnnotations{}": func(all map[string]object) any {
		return deployment(all).at("spec", "template", "metadata", "annotations", "a")
	},
	"podLabels{}": func(all map[string]object) any {
		return deployment(all).at("spec", "template", "metadata", "labels", "a")
	},
	"global.commonLabels{}":   func(all map[string]object) any { return deployment(all).at("metadata", "labels", "a") },
	"deploymentAnnotations{}": func(all map[string]object) any { return deployment(all).at("metadata", "annotations", "a") },
	"serviceAnnotations{}":    func(all map[string]object) any { return all["Service ichor-ui"].at("metadata", "annotations", "a") },
	"serviceAccount.annotations{}": func(all map[string]object) any {
		return all["ServiceAccount ichor-controller"].at("metadata", "annotations", "a")
	},
	"ui.hosts[]": func(all map[string]object) any {
		args := item(all["Deployment ichor-ui"].at("spec", "template", "spec", "containers"), 0)["args"]
		return strings.TrimPrefix(fmt.Sprint(args.([]any)[4]), "--host=")
	},
	"ui.tlsSecret": func(all map[string]object) any {
		return object(item(all["Deployment ichor-ui"].at("spec", "template", "spec", "volumes"), 0)).at("secret", "secretName")
	},
	"nodeSelector{}": func(all map[string]object) any { return object(pod(all)).at("nodeSelector", "a") },
}

const fixedTag = "fixed"

// All other strings are enumerations.
func TestEveryStringValueIsCovered(t *testing.T) {
	var schema map[string]any
	if err := json.Unmarshal(file(t, "manifests/chart/values.schema.json"), &schema); err != nil {
		t.Fatal(err)
	}
	definitions := schema["$defs"].(map[string]any)
	var walk func(path string, node map[string]any) []string
	walk = func(path string, node map[string]any) (found []string) {
		if reference, ok := node["$ref"].(string); ok {
			return walk(path, definitions[strings.TrimPrefix(reference, "#/$defs/")].(map[string]any))
		}
		if all, ok := node["allOf"].([]any); ok {
			return walk(path, all[0].(map[string]any))
		}
		if kinds := fmt.Sprint(node["type"]); strings.Contains(kinds, "string") {
			return []string{path}
		}
		if items, ok := node["items"].(map[string]any); ok {
			found = append(found, walk(path+"[]", items)...)
		}
		if more, ok := node["additionalProperties"].(map[string]any); ok {
			found = append(found, walk(path+"{}", more)...)
		}
		properties, _ := node["properties"].(map[string]any)
		for name, inner := range properties {
			found = append(found, walk(strings.TrimPrefix(path+"."+name, "."), inner.(map[string]any))...)
		}
		return found
	}
	found := walk("", schema)
	slices.Sort(found)
	if want := slices.Sorted(maps.Keys(renderedValues)); !slices.Equal(found, want) {
		t.Errorf("the schema has the strings %v, the test has %v", found, want)
	}
}

// Each string is rejected by the schema or appears unchanged in objects that the API server accepts.
func TestValuesWithSpecialCharacters(t *testing.T) {
	plane := withNamespace(t)
	withForeignCRDs(t, plane)
	accepted := map[string]int{}
	for _, text := range special {
		first := []string{"image.repository", "image.digest"} // rendered into the same string as image.tag
		rest := slices.DeleteFunc(slices.Sorted(maps.Keys(renderedValues)), func(path string) bool { return slices.Contains(first, path) })
		for _, path := range append(renderWith(t, plane, text, first), renderWith(t, plane, text, rest)...) {
			accepted[path]++
		}
	}
	for path := range renderedValues {
		if !slices.Contains([]string{"networkPolicy.apiServers[]", "extraArgs[]", "image.digest", "monitoring.serviceMonitor.interval"}, path) && accepted[path] == 0 {
			t.Errorf("every string was rejected for %s", path)
		}
	}
	if accepted["log.filter"] != len(special)-1 || accepted["podAnnotations{}"] != len(special) {
		t.Errorf("of %d strings, %d were accepted for log.filter and %d for podAnnotations", len(special), accepted["log.filter"], accepted["podAnnotations{}"])
	}
}

var refusedAt = regexp.MustCompile(`at '/([^']+)': (?:'|length|maxLength|minLength|got)`)

// renderWith renders the chart with text in all these values, except those for which the schema rejects it, and returns their paths.
func renderWith(t *testing.T, plane *planetest.Plane, text string, paths []string) []string {
	t.Helper()
	folder := t.TempDir()
	args := []string{"template", "ichor", chart(), "-n", "ichor-system", "-f", filepath.Join(folder, "values.yaml")}
	for _, template := range []string{"controller", "certificates", "network", "monitoring", "ui", "rbac"} {
		args = append(args, "--show-only=templates/"+template+".yaml")
	}
	write := func() {
		values, err := yaml.Marshal(withText(text, paths))
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(folder, "values.yaml"), values, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write()
	out, refusal, ok := helm(t, args...)
	if !ok {
		if !strings.Contains(refusal, "schema") {
			t.Fatalf("%q: %s", text, refusal)
		}
		var wrong []string
		for _, found := range refusedAt.FindAllStringSubmatch(refusal, -1) {
			path := strings.ReplaceAll(found[1], "/", ".")
			path = regexp.MustCompile(`\.(a|memory)$`).ReplaceAllString(regexp.MustCompile(`\.0\b`).ReplaceAllString(path, "[]"), "{}")
			wrong = append(wrong, path)
		}
		before := len(paths)
		paths = slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return slices.Contains(wrong, path) })
		if len(paths) == before {
			t.Fatalf("%q: %s", text, refusal)
		}
		if len(paths) == 0 {
			return nil
		}
		write()
		if out, refusal, ok = helm(t, args...); !ok {
			t.Fatalf("%q by %v: %s", text, paths, refusal)
		}
	}
	all := objects(t, out)
	for _, path := range paths {
		if got := renderedValues[path](all); got != text && !(text == "" && (got == nil || path == "image.tag" || path == "image.digest")) {
			t.Errorf("%s: %q became %v", path, text, got)
		}
	}
	if _, refusal, ok := plane.KubectlOutcome(t, out, "apply", "--dry-run=server", "-f", "-"); !ok {
		t.Errorf("%q in %v: the API server rejects it: %s", text, paths, refusal)
	}
	return paths
}

// withText returns values with this text at these paths, and with every feature enabled that uses them.
func withText(text string, paths []string) map[string]any {
	values := map[string]any{}
	set := func(path string, value any) {
		at, names := values, strings.Split(path, ".")
		for _, name := range names[:len(names)-1] {
			if at[name] == nil {
				at[name] = map[string]any{}
			}
			at = at[name].(map[string]any)
		}
		at[names[len(names)-1]] = value
	}
	set("crds.install", false)
	set("roles.create", false)
	set("certManager.enabled", true)
	set("ui.enabled", true)
	for _, path := range []string{"serviceMonitor", "prometheusRule", "dashboard"} {
		set("monitoring."+path+".enabled", true)
	}
	set("resources", map[string]any{"requests": nil, "limits": nil})
	for _, path := range paths {
		switch {
		case strings.HasSuffix(path, "[]"):
			set(strings.TrimSuffix(path, "[]"), []any{text})
		case strings.Contains(path, "[]."):
			list, field, _ := strings.Cut(path, "[].")
			entry := item(values[list], 0)
			if entry == nil {
				entry = map[string]any{"name": "A"}
			}
			entry[field] = text
			set(list, []any{entry})
		case strings.HasSuffix(path, "{}"):
			name := "a"
			if strings.HasPrefix(path, "resources.") {
				name = "memory"
			}
			set(strings.TrimSuffix(path, "{}"), map[string]any{name: text})
		default:
			set(path, text)
		}
	}
	if slices.Contains(paths, "image.repository") {
		set("image.tag", fixedTag)
	}
	if slices.Contains(paths, "certManager.issuerRef.group") && !slices.Contains(paths, "certManager.issuerRef.name") {
		set("certManager.issuerRef.name", "own")
	}
	return values
}

// The names of labels, annotations and resources are strings as well.
func TestNamesWithSpecialCharacters(t *testing.T) {
	t.Parallel()
	maps := []string{"podLabels", "podAnnotations", "nodeSelector", "monitoring.serviceMonitor.labels",
		"monitoring.prometheusRule.labels", "monitoring.dashboard.labels"}
	good := []string{"1e3", "0x1f", "true", "null", "a/b", "a.b/c", "app.kubernetes.io/instance", strings.Repeat("a", 63)}
	for i, text := range append(slices.DeleteFunc(slices.Clone(special), func(text string) bool { return slices.Contains(good, text) }),
		append(good, "A/c", "a./c", "a/b/c", "/c", "-c", "c.")...) {
		values, err := yaml.Marshal(withText("1", []string{maps[i%len(maps)] + "{}"}))
		if err != nil {
			t.Fatal(err)
		}
		name, err := json.Marshal(text)
		if err != nil {
			t.Fatal(err)
		}
		values = regexp.MustCompile(`(?m)^( +)a: "1"$`).ReplaceAll(values, []byte("${1}"+strings.ReplaceAll(string(name), "$", "$$")+`: "1"`))
		path := filepath.Join(t.TempDir(), "values.yaml")
		if err := os.WriteFile(path, values, 0o600); err != nil {
			t.Fatal(err)
		}
		_, refusal, ok := helm(t, "template", "ichor", chart(), "-f", path)
		if valid := slices.Contains(good, text); ok != valid || !ok && !strings.Contains(refusal, "propertyName") {
			t.Errorf("%s with the name %q: rendered %v, valid %v: %s", maps[i%len(maps)], text, ok, valid, refusal)
		}
	}
}

// Values cannot override what the chart's own objects depend on.
func TestConflictingValuesAreRejected(t *testing.T) {
	t.Parallel()
	own := []string{"app.kubernetes.io/name", "app.kubernetes.io/component", "app.kubernetes.io/managed-by", "app.kubernetes.io/version", "helm.sh/chart"}
	for i, key := range []string{"podLabels", "monitoring.serviceMonitor.labels", "monitoring.prometheusRule.labels", "monitoring.dashboard.labels", "podLabels"} {
		set := key + "." + strings.ReplaceAll(own[i], ".", `\.`) + "=x"
		if _, refusal, ok := helm(t, "template", "ichor", chart(), "--set="+set); ok || !strings.Contains(refusal, "propertyName") {
			t.Errorf("%s: rendered %v: %s", set, ok, refusal)
		}
	}
	all := rendered(t, "--set=certManager.enabled=true,clientCA.configMap=a,tracing.endpoint=http://a", "--show-only=templates/controller.yaml")
	given := regexp.MustCompile(`"?(--[a-z-]+)=`).FindAllStringSubmatch(all, -1)
	if len(given) < 8 {
		t.Fatalf("only %v", given)
	}
	var wrong []string
	for _, flag := range given {
		wrong = append(wrong, flag[1]+"=x")
	}
	wrong = append(wrong, "--webhook-address=0.0.0.0:1", "--admin-address=0.0.0.0:1", "--webhook-service=x", "--tls-key-file=x")
	_, refusal, ok := helm(t, "template", "ichor", chart(), "--set=extraArgs={"+strings.Join(wrong, ",")+"}")
	for i, flag := range wrong {
		if ok || !strings.Contains(refusal, fmt.Sprintf("/extraArgs/%d'", i)) && !strings.Contains(strings.Join(wrong[:i], " "), flag) {
			t.Errorf("extraArgs with %s: rendered %v: %s", flag, ok, refusal)
		}
	}
	rendered(t, "--set=extraArgs={--reclaim-history=30d,--client-name=kube-apiserver,--log-filters=x}")
}

// Namespaces are DNS labels, and YAML reads some of them as numbers or keywords. A version may contain a +.
func TestUnusualNamespacesAndVersions(t *testing.T) {
	plane := withNamespace(t)
	withForeignCRDs(t, plane)
	on := []string{"--set=certManager.enabled=true,clientCA.configMap=a,monitoring.serviceMonitor.enabled=true",
		"--set=monitoring.prometheusRule.enabled=true,monitoring.dashboard.enabled=true,networkPolicy.apiServers={10.5.0.2/32,fd00::1/128}"}
	taken := func(t *testing.T, folder, namespace string) map[string]object {
		t.Helper()
		out, refusal, ok := helm(t, append([]string{"template", "ichor", folder, "-n", namespace}, on...)...)
		if !ok {
			t.Fatal(refusal)
		}
		if _, refusal, ok := plane.KubectlOutcome(t, out, "apply", "--dry-run=server", "-f", "-"); !ok {
			t.Errorf("the API server rejects it: %s", refusal)
		}
		return objects(t, out)
	}
	for _, namespace := range []string{"1e3", "12", "0x1f", "true", "null", "on"} {
		t.Run(namespace, func(t *testing.T) {
			plane.KubectlInput(t, `{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"`+namespace+`"}}`, "apply", "-f", "-")
			for name, o := range taken(t, chart(), namespace) {
				if got := o.at("metadata", "namespace"); got != nil && got != namespace {
					t.Errorf("%s is in namespace %v", name, got)
				}
			}
		})
	}
	t.Run("a version with a plus sign", func(t *testing.T) {
		folder := filepath.Join(t.TempDir(), "chart")
		run(t, "cp", "-R", chart(), folder)
		path := filepath.Join(folder, "Chart.yaml")
		version := regexp.MustCompile(`(?m)^(version|appVersion): (v?)\S+$`).ReplaceAllString(string(file(t, "manifests/chart/Chart.yaml")), "$1: ${2}0.2.0+build.7-")
		if err := os.WriteFile(path, []byte(version), 0o600); err != nil {
			t.Fatal(err)
		}
		all := taken(t, folder, "ichor-system")
		if image := container(all)["image"]; image != "ichor:v0.2.0_build.7-" {
			t.Errorf("image %v", image)
		}
		if label := deployment(all).at("metadata", "labels", "app.kubernetes.io/version"); label != "v0.2.0_build.7" {
			t.Errorf("label %v", label)
		}
	})
}

// withForeignCRDs creates the CRDs of cert-manager and of the Prometheus operator.
func withForeignCRDs(t *testing.T, plane *planetest.Plane) {
	t.Helper()
	var all []string
	for _, of := range [][]string{{"cert-manager.io", "issuer", "Issuer"}, {"cert-manager.io", "certificate", "Certificate"},
		{"monitoring.coreos.com", "servicemonitor", "ServiceMonitor"}, {"monitoring.coreos.com", "prometheusrule", "PrometheusRule"}} {
		all = append(all, fmt.Sprintf(`apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[2]ss.%[1]s}
spec:
  group: %[1]s
  names: {plural: %[2]ss, singular: %[2]s, kind: %[3]s, listKind: %[3]sList}
  scope: Namespaced
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`, of[0], of[1], of[2]))
	}
	if _, refusal, ok := plane.KubectlOutcome(t, strings.Join(all, "---\n"), "apply", "-f", "-"); !ok {
		t.Fatal(refusal)
	}
	plane.Kubectl(t, "wait", "--for=condition=Established", "crd", "--all", "--timeout=60s")
}

func deployment(all map[string]object) object { return all["Deployment ichor-controller"] }

func pod(all map[string]object) map[string]any {
	return deployment(all).at("spec", "template", "spec").(map[string]any)
}

func container(all map[string]object) map[string]any { return item(pod(all)["containers"], 0) }

func item(list any, i int) map[string]any {
	items, _ := list.([]any)
	if i >= len(items) {
		return nil
	}
	return items[i].(map[string]any)
}

// argument returns the rest of the last argument with this prefix, as the kubelet passes it to the program.
func argument(all map[string]object, prefix string) any {
	var found any
	for _, given := range container(all)["args"].([]any) {
		environment := map[string]string{"POD_NAME": "pod", "NODE_NAME": "node"}
		text := expansion.Expand(given.(string), func(name string) string { return environment[name] })
		if value, ok := strings.CutPrefix(text, prefix); ok {
			found = value
		}
	}
	return found
}
