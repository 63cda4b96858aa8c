{{- if .Values.crds.install }}
{{- /* Argo CD takes the policy of Helm only as Delete=false, and would still prune the CRDs after crds.install=false. */}}
{{- $annotations := ternary (dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false,Delete=false") (dict) .Values.crds.keep }}
{{- include "ichor.objects" (dict "root" $ "files" "files/crds/*.yaml" "annotations" $annotations) }}
{{- end }}
