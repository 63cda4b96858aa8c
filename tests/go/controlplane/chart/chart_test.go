// Package chart tests the Helm chart: what it renders from its values, and its installation, upgrade and removal on a real API server.
package chart

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"sigs.k8s.io/yaml"

	"ichor.maesh.dev/tests/controlplane/planetest"
)

// withoutDifferences removes what exists only in Helm or only in kustomize: the labels of a release, and the namespace, which the chart cannot
// contain because Helm stores the release in it.
func withoutDifferences(all map[string]object) map[string]object {
	delete(all, "Namespace ichor-system")
	for _, o := range all {
		metadata := o["metadata"].(map[string]any)
		labels := metadata["labels"].(map[string]any)
		for _, label := range []string{"app.kubernetes.io/managed-by", "app.kubernetes.io/version", "helm.sh/chart"} {
			delete(labels, label)
		}
		if annotations, ok := metadata["annotations"].(map[string]any); ok {
			delete(annotations, "helm.sh/resource-policy")
			delete(annotations, "argocd.argoproj.io/sync-options")
			if len(annotations) == 0 {
				delete(metadata, "annotations")
			}
		}
	}
	return all
}

func TestChartAndKustomizeRenderTheSameObjects(t *testing.T) {
	t.Parallel()
	kubectl := filepath.Join(filepath.Dir(planetest.Program(t)), "kubectl")
	kustomize := func(folders ...string) string {
		var stream []string
		for _, folder := range folders {
			stream = append(stream, run(t, kubectl, "kustomize", filepath.Join(planetest.Root(), "manifests", folder)))
		}
		return strings.Join(stream, "\n---\n")
	}
	for _, test := range []struct {
		name    string
		folders []string
		values  []string
	}{
		{"default", []string{"base"}, nil},
		{"cert-manager", []string{"overlays/cert-manager"}, []string{"--set=certManager.enabled=true"}},
		{"monitoring", []string{"base", "monitoring"}, []string{"--set=monitoring.serviceMonitor.enabled=true",
			"--set=monitoring.prometheusRule.enabled=true", "--set=monitoring.dashboard.enabled=true"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			plain := withoutDifferences(objects(t, kustomize(test.folders...)))
			chart := withoutDifferences(objects(t, rendered(t, test.values...)))
			names := maps.Clone(plain)
			maps.Copy(names, chart)
			for name := range names {
				if !reflect.DeepEqual(plain[name], chart[name]) {
					t.Errorf("%s differs.\nkustomize: %s\nchart:     %s", name, text(plain[name]), text(chart[name]))
				}
			}
			if len(names) < 30 {
				t.Errorf("only %d objects", len(names))
			}
		})
	}
}

func TestChartInAnotherNamespace(t *testing.T) {
	out, errors, ok := helm(t, "template", "ichor", chart(), "-n", "talos")
	if !ok {
		t.Fatal(errors)
	}
	for _, line := range strings.Split(out, "\n") {
		if strings.Contains(line, "ichor-system") {
			t.Errorf("names another namespace: %s", line)
		}
	}
}

// Each value has the effect that its comment describes. Invalid values are rejected before anything is installed.
func TestValues(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		values string
		want   string // in the rendered text
		absent string // not there
	}{
		{"image.repository=r/ichor,image.tag=v9", `image: "r/ichor:v9"`, ""},
		{"image.digest=sha256:" + strings.Repeat("0", 64), `image: "ichor@sha256:000`, ""},
		{"image.tag=v9@sha256:" + strings.Repeat("0", 64), `image: "ichor:v9@sha256:000`, ""},
		{"image.tag=v9@sha256:" + strings.Repeat("0", 64) + ",image.digest=sha256:" + strings.Repeat("1", 64), `image: "ichor@sha256:111`, "sha256:000"},
		{"enabled=true", "kind: Deployment", ""},
		{"image.pullPolicy=Always", `imagePullPolicy: "Always"`, ""},
		{"imagePullSecrets={a}", "imagePullSecrets:\n        - name: \"a\"", ""},
		{"imagePullSecrets[0].name=a", "imagePullSecrets:\n        - name: \"a\"", ""},
		{"replicas=3", "replicas: 3", ""},
		{"log.format=text,log.filter=debug", "- \"--log-format=text\"\n            - \"--log-filter=debug\"", ""},
		{"tracing.endpoint=http://otel:4317", `- "--otlp-endpoint=http://otel:4317"`, ""},
		{"extraArgs={--reclaim-history=30d}", "- --reclaim-history=30d", ""},
		{"extraEnv[0].name=A,extraEnv[0].value=b", "- name: A\n              value: b\n", ""},
		{"extraEnv[0].name=A,extraEnv[0].valueFrom.secretKeyRef.key=b", "- name: A\n              valueFrom:\n                secretKeyRef:\n", ""},
		{"crds.install=false", "", "kind: CustomResourceDefinition"},
		{"crds.keep=false", "kind: CustomResourceDefinition", "helm.sh/resource-policy"},
		{"crds.keep=false", "kind: CustomResourceDefinition", "Prune=false"},
		{"crds.keep=true", "argocd.argoproj.io/sync-options: Prune=false,Delete=false", ""},
		{"roles.create=false", "name: ichor-controller", "ichor-operator\n"},
		{"certManager.enabled=true,certManager.issuerRef.name=own,certManager.issuerRef.kind=ClusterIssuer",
			"  issuerRef:\n    kind: ClusterIssuer\n    name: own", "kind: Issuer"},
		{"clientCA.configMap=ca", "- --client-ca-file=/etc/ichor/client-ca/ca.crt", ""},
		{"backups.claims=null", "mountPath: /tmp", "fsGroup"},
		{"networkPolicy.enabled=false", "", "--backup-egress-ports"},
		{"networkPolicy.egressPorts={443,9000}", "- --backup-egress-ports=443,9000\n", ""},
		{"podDisruptionBudget.enabled=false", "", "kind: PodDisruptionBudget"},
		{"networkPolicy.enabled=false", "", "kind: NetworkPolicy"},
		{"networkPolicy.egressPorts={7443}", "- {port: 7443, protocol: TCP}", "port: 6443"},
		{"networkPolicy.apiServers={10.5.0.2/32,fd00::/64}",
			"port: webhook, protocol: TCP} # the API servers\n      from:\n        - ipBlock: {cidr: \"10.5.0.2/32\"}\n        - ipBlock: {cidr: \"fd00::/64\"}\n", ""},
		{"networkPolicy.enabled=true", "NetworkPolicy", "ipBlock"},
		{"monitoring.serviceMonitor.enabled=true,monitoring.serviceMonitor.interval=5s,monitoring.serviceMonitor.labels.a=b", `interval: "5s"`, ""},
		{"monitoring.prometheusRule.enabled=true,monitoring.prometheusRule.labels.a=b", "    a: b\n", ""},
		{"monitoring.dashboard.enabled=true,monitoring.dashboard.labels.a=b", "    a: b\n", ""},
		{"resources.limits.memory=1Gi", "memory: 1Gi", ""},
		{"priorityClassName=", "", "priorityClassName"},
		{"podAnnotations.a=b", "annotations:\n        a: b", ""},
		{"podLabels.a=b", "        a: b", ""},
		{"nodeSelector.a=b", "nodeSelector:\n        a: b", ""},
		{"tolerations[0].key=a", "tolerations:\n        - key: a", ""},
		{"affinity.nodeAffinity.a=b", "affinity:\n        nodeAffinity:", ""},
		{"topologySpreadConstraints=null", "matchLabelKeys: [pod-template-hash]", ""},
		{"topologySpreadConstraints[0].topologyKey=zone", "- topologyKey: zone", "kubernetes.io/hostname"},
		{"strategy.type=Recreate", "strategy:\n    type: Recreate", "maxSurge"},
		{"revisionHistoryLimit=0", "revisionHistoryLimit: 0", ""},
		{"securityContext.runAsUser=7,securityContext.runAsNonRoot=false", `"runAsGroup":65532,"runAsNonRoot":false,"runAsUser":7`, ""},
		{"containerSecurityContext.readOnlyRootFilesystem=false", `{"drop":["ALL"]},"readOnlyRootFilesystem":false`, ""},
		{"volumes[0].name=a,volumeMounts[0].name=a", "            - name: a\n      volumes:", ""},
		{"volumes[0].name=a", "emptyDir: {}\n        - name: a\n", ""},
		{"hostNetwork=true", "dnsPolicy: ClusterFirstWithHostNet\n      hostNetwork: true", "maxSurge: 1"},
		{"ports.webhook=10260", "- --webhook-address=[::]:10260", "containerPort: 9443"},
		{"ports.admin=9402", "- --admin-address=[::]:9402", "containerPort: 8080"},
		{"podDnsPolicy=None,podDnsConfig.nameservers={10.0.0.1}", "nameservers:\n        - 10.0.0.1\n      dnsPolicy: None", ""},
		{"hostAliases[0].ip=10.0.0.1", "hostAliases:\n      - ip: 10.0.0.1", ""},
		{"extraObjects[0].kind=ConfigMap,extraObjects[0].metadata.name=a-{{ .Release.Name }}", "name: a-ichor", ""},
		{"extraObjects[0]=kind: Pod", "\nkind: Pod\n", ""},
	} {
		t.Run(test.values, func(t *testing.T) {
			out := rendered(t, "--set="+test.values)
			if !strings.Contains(out, test.want) {
				t.Errorf("%q is not in the output", test.want)
			}
			if test.absent != "" && strings.Contains(out, test.absent) {
				t.Errorf("%q is in the output", test.absent)
			}
		})
	}
	for _, wrong := range []string{
		"replica=3", "replicas=0", "replicas=two", "tracing.endpoint=otel", "image.pullPolicy=Sometimes", "image.digest=sha256:1", "extraArgs={debug}",
		"enable=true", "enabled=maybe", "image.tag=v9@sha256:1", "image.tag=@sha256:" + strings.Repeat("0", 64),
		"certManager.issuer=x", "certManager.issuerRef.kind=Issuer", "networkPolicy.egressPorts={0}",
		"networkPolicy.apiServers={10.5.0.2}", "networkPolicy.apiServers={10.5.0.256/32}", "networkPolicy.apiServers={10.5.0.2/33}", "networkPolicy.apiServers={fd00::/129}",
		"networkPolicy.apiServers={api.example.com}", "image.repository=r/ichor:v9", "image.repository=ichor@sha256:1", "log.filter=null", "replicas=null", "ports.admin=null",
		"backups.claims={a,a}", "backups.claims={../a}", "backups.claims={A}", "backups.claim={a}",
		"ports.webhook=443", "podDnsPolicy=Host", "serviceAccount.name=a", "replicaCount=1", "extraObjects={1}",
		"monitoring.alerts=true", "log.format=xml", "extraEnv[0].value=a", "extraEnv[0].name=POD_NAME", "extraEnv[0].name=A,extraEnv[0].value=1",
	} {
		t.Run("refused: "+wrong, func(t *testing.T) {
			if _, refusal, ok := helm(t, "template", "ichor", chart(), "--set="+wrong); ok || !strings.Contains(refusal, "schema") {
				t.Errorf("rendered %v: %s", ok, refusal)
			}
		})
	}
}

func TestCommonLabelsAreOnEverything(t *testing.T) {
	t.Parallel()
	all := objects(t, rendered(t, everything, "--set=global.commonLabels.team=a"))
	for name, o := range all {
		isPodUnlabelled := o["kind"] == "Deployment" && o.at("spec", "template", "metadata", "labels", "team") != "a"
		if o.at("metadata", "labels", "team") != "a" || isPodUnlabelled || o.at("spec", "selector", "matchLabels", "team") != nil {
			t.Errorf("%s: %s", name, text(o))
		}
	}
}

// everything enables all objects of the chart.
const everything = "--set=ui.enabled=true,certManager.enabled=true,monitoring.serviceMonitor.enabled=true," +
	"monitoring.prometheusRule.enabled=true,monitoring.dashboard.enabled=true"

// Claims may have names that volumes cannot have.
func TestClaimsAreMounted(t *testing.T) {
	plane := withNamespace(t)
	claims := []string{"a.b", "a-b", "tmp", strings.Repeat("a", 253)}
	out := rendered(t, "--set=backups.claims={"+strings.Join(claims, ",")+"}", "--show-only=templates/controller.yaml")
	plane.KubectlInput(t, out, "apply", "--dry-run=server", "-f", "-")
	all := objects(t, out)
	for i, claim := range claims {
		volume, mount := object(item(pod(all)["volumes"], 2+i)), item(container(all)["volumeMounts"], 2+i)
		if volume.at("persistentVolumeClaim", "claimName") != claim || mount["name"] != volume["name"] || mount["mountPath"] != "/var/lib/ichor/claims/"+claim {
			t.Errorf("%s has the volume %v and the mount %v", claim, volume, mount)
		}
	}
	if group := object(pod(all)).at("securityContext", "fsGroup"); group != 65532.0 {
		t.Errorf("fsGroup is %v", group)
	}
}

// The notes warn if every Pod can connect to the webhook.
func TestNotesWarnIfEveryPodCanConnect(t *testing.T) {
	t.Parallel()
	for set, open := range map[string]bool{
		"replicas=2": true, "networkPolicy.enabled=false,networkPolicy.apiServers={10.5.0.2/32}": true,
		"networkPolicy.apiServers={10.5.0.2/32}": false, "clientCA.configMap=ca": false,
	} {
		out, errors, ok := helm(t, "install", "ichor", chart(), "--dry-run=client", "--set="+set)
		if !ok {
			t.Fatal(errors)
		}
		_, notes, _ := strings.Cut(out, "\nNOTES:")
		if strings.Contains(notes, "networkPolicy.apiServers") != open || !strings.Contains(notes, "rollout status") {
			t.Errorf("%s: %s", set, notes)
		}
	}
}

// The patch in docs/guides/restrict-webhook.md has the same effect as networkPolicy.apiServers.
func TestAPIServersWithKustomize(t *testing.T) {
	guide := string(file(t, "docs/guides/restrict-webhook.md"))
	patch := regexp.MustCompile(`(?s)- target: \{kind: NetworkPolicy, name: ichor-controller\}\n.*?\n\x60\x60\x60`).FindString(guide)
	folder := filepath.Join(planetest.Root(), "target", "kustomize-guide")
	if err := os.MkdirAll(folder, 0o700); err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(folder)
	overlay := "resources: [../../manifests/base]\npatches:\n" + strings.TrimSuffix(patch, "```")
	if err := os.WriteFile(filepath.Join(folder, "kustomization.yaml"), []byte(overlay), 0o600); err != nil {
		t.Fatal(err)
	}
	kubectl := filepath.Join(filepath.Dir(planetest.Program(t)), "kubectl")
	plain := withoutDifferences(objects(t, run(t, kubectl, "kustomize", folder)))
	chart := withoutDifferences(objects(t, rendered(t, "--set=networkPolicy.apiServers={10.5.0.2/32,10.5.0.3/32,10.5.0.4/32}")))
	name := "NetworkPolicy ichor-controller"
	if !reflect.DeepEqual(plain[name], chart[name]) || plain[name] == nil {
		t.Errorf("kustomize: %s\nchart:     %s", text(plain[name]), text(chart[name]))
	}
}

// docs/reference/chart-values.md lists every value with its default.
func TestValuesAreDocumented(t *testing.T) {
	var values map[string]any
	if err := yaml.Unmarshal(file(t, "manifests/chart/values.yaml"), &values); err != nil {
		t.Fatal(err)
	}
	var want []string
	var walk func(path string, value any)
	walk = func(path string, value any) {
		if inner, ok := value.(map[string]any); ok && len(inner) > 0 && path != "resources" {
			for key, value := range inner {
				walk(strings.TrimPrefix(path+"."+key, "."), value)
			}
			return
		}
		shown, _ := json.Marshal(value)
		if path == "resources" {
			shown = []byte("in values.yaml")
		}
		want = append(want, fmt.Sprintf("`%s` | %s", path, strings.Trim(string(shown), `"`)))
	}
	walk("", values)
	slices.Sort(want)
	var found []string
	for _, row := range regexp.MustCompile("(?m)^\\| (`[a-zA-Z._]+`) \\| ([^|]*?) \\| .+ \\|$").FindAllStringSubmatch(string(file(t, "docs/reference/chart-values.md")), -1) {
		found = append(found, row[1]+" | "+strings.Trim(row[2], "`"))
	}
	slices.Sort(found)
	if !slices.Equal(want, found) {
		t.Errorf("docs/reference/chart-values.md lists\n%s\nvalues.yaml has\n%s", strings.Join(found, "\n"), strings.Join(want, "\n"))
	}
}

// The program, the chart and the image of the base have the same version.
func TestVersions(t *testing.T) {
	version := regexp.MustCompile(`(?m)^version = "(.+)"$`).FindStringSubmatch(string(file(t, "Cargo.toml")))[1]
	for name, want := range map[string]string{
		"manifests/chart/Chart.yaml":     fmt.Sprintf("\nversion: %s\nappVersion: v%s\n", version, version),
		"manifests/base/deployment.yaml": fmt.Sprintf("image: ichor:v%s ", version),
	} {
		if !strings.Contains(string(file(t, name)), want) {
			t.Errorf("%s lacks %q", name, want)
		}
	}
}

// The program has every flag that the chart uses. Its reference is generated.
func TestFlagsExist(t *testing.T) {
	reference := string(file(t, "docs/reference/cli.md"))
	all := rendered(t, "--set=certManager.enabled=true,clientCA.configMap=a,tracing.endpoint=http://a", "--show-only=templates/controller.yaml")
	flags := regexp.MustCompile(`- "?(--[a-z-]+)=`).FindAllStringSubmatch(all, -1)
	if len(flags) < 6 {
		t.Errorf("only %v", flags)
	}
	for _, flag := range flags {
		if !strings.Contains(reference, "      "+flag[1]+" <") {
			t.Errorf("docs/reference/cli.md does not contain %s", flag[1])
		}
	}
}

func file(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(planetest.Root(), name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}

func text(o object) string {
	if o == nil {
		return "not there"
	}
	shown, _ := yaml.Marshal(o)
	return "\n" + string(shown)
}
