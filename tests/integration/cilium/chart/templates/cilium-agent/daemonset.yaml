apiVersion: apps/v1
kind: DaemonSet
metadata: {name: cilium, namespace: {{ .Release.Namespace }}, labels: {k8s-app: cilium}}
spec:
  selector: {matchLabels: {k8s-app: cilium}}
  template:
    metadata:
      labels: {k8s-app: cilium}
      {{- if .Values.rollOutCiliumPods }}
      annotations: {settings: {{ toJson .Values | sha256sum | quote }}}
      {{- end }}
    spec:
      tolerations: [{operator: Exists}]
      containers:
      - name: cilium-agent
        image: registry.invalid/cilium:{{ .Values.image.tag | default (print "v" .Chart.Version) }}
        {{- with .Values.k8sServiceHost }}
        env:
        - {name: KUBERNETES_SERVICE_HOST, value: {{ quote . }}}
        - {name: KUBERNETES_SERVICE_PORT, value: {{ quote $.Values.k8sServicePort }}}
        {{- end }}
