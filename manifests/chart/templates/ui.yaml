{{- if .Values.ui.enabled }}
# The web page. Its account has no role: it only supplies the address and the CA of the API server, and every call has the user's token.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ichor-ui
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ichor.labels" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: ichor-ui
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ichor.labels" . | nindent 4 }}
  {{- include "ichor.fields" (dict "annotations" .Values.serviceAnnotations) | indent 2 }}
spec:
  selector: {app.kubernetes.io/name: ichor, app.kubernetes.io/component: ui}
  ports:
    - {name: https, port: 443, targetPort: https, appProtocol: https}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ichor-ui
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ichor.labels" . | nindent 4 }}
    app.kubernetes.io/component: ui
  {{- include "ichor.fields" (dict "annotations" .Values.deploymentAnnotations) | indent 2 }}
spec:
  selector:
    matchLabels: {app.kubernetes.io/name: ichor, app.kubernetes.io/component: ui}
  template:
    metadata:
      labels: {{ merge (dict "app.kubernetes.io/name" "ichor" "app.kubernetes.io/component" "ui") (.Values.global.commonLabels | default dict) | toJson }}
    spec:
      serviceAccountName: ichor-ui
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ if kindIs "map" . }}{{ .name | quote }}{{ else }}{{ . | quote }}{{ end }}
        {{- end }}
      {{- end }}
      securityContext: {{ include "ichor.podSecurity" (list . (dict)) }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      containers:
        - name: ui
          image: {{ include "ichor.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy | quote }}
          args:
            - ui
            - --bearer-tokens
            - --listen=[::]:7443
            - {{ printf "--namespace=%s" .Release.Namespace | quote }}
            {{- range append (.Values.ui.hosts | default list) (printf "ichor-ui.%s.svc" .Release.Namespace) }}
            - {{ printf "--host=%s" . | quote }}
            {{- end }}
            {{- if .Values.ui.tlsSecret }}
            - --tls-cert-file=/etc/ichor/tls/tls.crt
            - --tls-key-file=/etc/ichor/tls/tls.key
            {{- end }}
          ports:
            - {name: https, containerPort: 7443}
          readinessProbe:
            tcpSocket: {port: https}
          resources: {{ toJson .Values.resources }}
          securityContext: {{ include "ichor.containerSecurity" . }}
      {{- with .Values.ui.tlsSecret }}
          volumeMounts:
            - {name: tls, mountPath: /etc/ichor/tls, readOnly: true}
      volumes:
        - name: tls
          secret: {secretName: {{ . | quote }}}
      {{- end }}
{{- end }}
