{{- if .Values.hang }}
apiVersion: v1
kind: Pod
metadata: {name: hang-{{ randAlpha 8 | lower }}, namespace: {{ .Release.Namespace }}, annotations: {helm.sh/hook: "post-install,post-upgrade"}}
spec: {restartPolicy: Never, containers: [{name: hang, image: registry.invalid/hang}]}
{{- end }}
