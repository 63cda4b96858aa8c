{{/* Labels of every object: what the kustomize base has, and what Helm asks of a chart. */}}
{{- define "ichor.labels" -}}
app.kubernetes.io/name: ichor
app.kubernetes.io/version: {{ include "ichor.label" .Chart.AppVersion }}
app.kubernetes.io/managed-by: {{ include "ichor.label" .Release.Service }}
helm.sh/chart: {{ include "ichor.label" (printf "%s-%s" .Chart.Name .Chart.Version) }}
{{- with .Values.global.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end }}

{{/* The fields of a map whose values are not empty. */}}
{{- define "ichor.fields" -}}
{{- range $name, $value := . }}
{{- if $value }}
{{ toYaml (dict $name $value) }}
{{- end }}
{{- end }}
{{- end }}

{{/* The security context of a Pod, from the root and further fields. The value securityContext replaces any of them. */}}
{{- define "ichor.podSecurity" -}}
{{- $own := dict "runAsNonRoot" true "runAsUser" 65532 "runAsGroup" 65532 "seccompProfile" (dict "type" "RuntimeDefault") -}}
{{ include "ichor.overlay" (list (merge $own (last .)) (first .).Values.securityContext) }}
{{- end }}

{{- define "ichor.containerSecurity" -}}
{{- $own := dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL")) -}}
{{ include "ichor.overlay" (list $own .Values.containerSecurityContext) }}
{{- end }}

{{/* The first map with the fields of the second one, also those that are false or 0. */}}
{{- define "ichor.overlay" -}}
{{- $fields := first . -}}
{{- range $name, $value := last . }}{{ $_ := set $fields $name $value }}{{ end -}}
{{ toJson $fields }}
{{- end }}

{{/* A text as the value of a label: versions such as v0.1.0+build are none. */}}
{{- define "ichor.label" -}}
{{ regexReplaceAll "[^A-Za-z0-9_.-]" . "_" | trunc 63 | trimAll "_.-" | quote }}
{{- end }}

{{/* A flag and its value, as an argument of a container: there Kubernetes replaces $(NAME) and reads $$ as $. */}}
{{- define "ichor.flag" -}}
{{ printf "%s=%s" (first .) (last . | replace "$" "$$") | quote }}
{{- end }}

{{- define "ichor.image" -}}
{{- with .Values.image -}}
{{ printf "%s%s" .repository (ternary (printf "@%s" .digest) (printf ":%s" (.tag | default (replace "+" "_" $.Chart.AppVersion))) (not (empty .digest))) | quote }}
{{- end }}
{{- end }}

{{/* Labels that select the controller's Pods. */}}
{{- define "ichor.selector" -}}
app.kubernetes.io/name: ichor
app.kubernetes.io/component: controller
{{- end }}

{{/*
The objects of plain files, which kustomize applies as well (scripts/chart-files copies them to files/), with the
release's namespace and labels. The namespace is put into JSON, where every string is quoted: as YAML, 1e3 is a number.
A pattern without files fails: a chart that lost them would install no CRD, role or webhook.
files: pattern; root: $; labels, annotations: more of them, for all these objects.
*/}}
{{- define "ichor.objects" -}}
{{- $root := .root -}}
{{- $labels := merge (dict) (default (dict) .labels) (fromYaml (include "ichor.labels" $root)) -}}
{{- $annotations := default (dict) .annotations -}}
{{- $files := $root.Files.Glob .files -}}
{{- if not $files }}{{ fail (printf "this chart has no %s: it was unpacked or copied without them; use the whole folder manifests/chart" .files) }}{{ end -}}
{{- range $path, $content := $files }}
{{- range $document := splitList "\n---\n" (toString $content) }}
{{- $object := fromJson (replace "ichor-system" $root.Release.Namespace (toJson (fromYaml $document))) }}
{{- if not (and (get $object "kind") (get $object "metadata")) }}{{ fail (printf "%s of this chart is damaged: use the whole folder manifests/chart" $path) }}{{ end }}
{{- $metadata := get $object "metadata" }}
{{- $_ := set $metadata "labels" (merge (default (dict) $metadata.labels) $labels) }}
{{- $more := merge (dict) $annotations (ternary (default (dict) $root.Values.serviceAccount.annotations) (dict) (eq $object.kind "ServiceAccount")) }}
{{- if $more }}
{{- $_ := set $metadata "annotations" (merge (default (dict) $metadata.annotations) $more) }}
{{- end }}
---
# {{ $path }}
{{ toYaml $object }}
{{ end }}
{{- end }}
{{- end }}
