{{- $webhook := .Values.ports.webhook | int -}}
{{- $admin := .Values.ports.admin | int -}}
{{- if eq $webhook $admin }}{{ fail "ports.webhook and ports.admin must differ" }}{{ end -}}
{{- $claims := .Values.backups.claims -}}
# Runs the reconcilers (one leader) and the webhook (every replica) in one process.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ichor-controller
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ichor.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
  {{- include "ichor.fields" (dict "annotations" .Values.deploymentAnnotations) | indent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  {{- if not (kindIs "invalid" .Values.revisionHistoryLimit) }}
  revisionHistoryLimit: {{ .Values.revisionHistoryLimit }}
  {{- end }}
  selector:
    matchLabels:
      {{- include "ichor.selector" . | nindent 6 }}
  strategy:
    {{- if .Values.strategy }}
    {{- toYaml .Values.strategy | nindent 4 }}
    {{- else if .Values.hostNetwork }}
    rollingUpdate: # a new Pod needs the ports of an old one
      maxUnavailable: 1
      maxSurge: 0
    {{- else }}
    rollingUpdate: # keeps one replica for admission
      maxUnavailable: 0
      maxSurge: 1
    {{- end }}
  template:
    metadata:
      labels:
        {{- include "ichor.selector" . | nindent 8 }}
        {{- with merge (dict) (.Values.podLabels | default dict) (.Values.global.commonLabels | default dict) }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: ichor-controller
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ if kindIs "map" . }}{{ .name | quote }}{{ else }}{{ . | quote }}{{ end }}
        {{- end }}
      {{- end }}
      terminationGracePeriodSeconds: 60 # enough to finish or record a reset
      {{- /* The group makes the claims writable. */}}
      securityContext: {{ include "ichor.podSecurity" (list . (ternary (dict) (dict "fsGroup" 65532 "fsGroupChangePolicy" "OnRootMismatch") (empty $claims))) }}
      {{- $dns := .Values.podDnsPolicy | default (ternary "" "ClusterFirstWithHostNet" (empty .Values.hostNetwork)) }}
      {{- include "ichor.fields" (dict "hostNetwork" .Values.hostNetwork "dnsPolicy" $dns "dnsConfig" .Values.podDnsConfig "hostAliases" .Values.hostAliases) | indent 6 }}
      topologySpreadConstraints: # replicas on different machines
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          matchLabelKeys: [pod-template-hash] # if the old Pods of a rollout counted, both new ones could get the same machine
          labelSelector:
            matchLabels:
              {{- include "ichor.selector" . | nindent 14 }}
        {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: controller
          image: {{ include "ichor.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy | quote }}
          args:
            - controller
            - {{ printf "--namespace=%s" .Release.Namespace | quote }}
            - {{ printf "--log-format=%s" .Values.log.format | quote }}
            - {{ include "ichor.flag" (list "--log-filter" .Values.log.filter) }}
            - --log-filter-file=/etc/ichor/log/filter
            {{- if .Values.networkPolicy.enabled }}
            - --backup-egress-ports={{ join "," .Values.networkPolicy.egressPorts }}
            {{- end }}
            {{- if ne $webhook 9443 }}
            - --webhook-address=[::]:{{ $webhook }}
            {{- end }}
            {{- if ne $admin 8080 }}
            - --admin-address=[::]:{{ $admin }}
            {{- end }}
            {{- with .Values.tracing.endpoint }}
            - {{ include "ichor.flag" (list "--otlp-endpoint" .) }}
            {{- end }}
            {{- if .Values.certManager.enabled }}
            - --tls-cert-file=/etc/ichor/tls/tls.crt
            - --tls-key-file=/etc/ichor/tls/tls.key
            {{- end }}
            {{- if .Values.clientCA.configMap }}
            - --client-ca-file=/etc/ichor/client-ca/ca.crt
            {{- end }}
            {{- with .Values.extraArgs }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          env:
            - name: POD_NAME # identity in leases
              valueFrom:
                fieldRef:
                  apiVersion: v1
                  fieldPath: metadata.name
            - name: NODE_NAME # shut down last with the cluster (record 0067)
              valueFrom:
                fieldRef:
                  apiVersion: v1
                  fieldPath: spec.nodeName
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - name: webhook
              containerPort: {{ $webhook }}
            - name: admin # probes and metrics
              containerPort: {{ $admin }}
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
            periodSeconds: 10
            failureThreshold: 3
          readinessProbe: # ready when the stored caBundle verifies the serving certificate
            httpGet:
              path: /readyz
              port: admin
            periodSeconds: 5
            failureThreshold: 2
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{ include "ichor.containerSecurity" . }}
          volumeMounts:
            - name: log
              mountPath: /etc/ichor/log
              readOnly: true
            - name: tmp
              mountPath: /tmp
            {{- range $index, $claim := $claims }}
            - name: claim-{{ $index }}
              mountPath: {{ printf "/var/lib/ichor/claims/%s" $claim | quote }}
            {{- end }}
            {{- if .Values.certManager.enabled }}
            - name: tls
              mountPath: /etc/ichor/tls
              readOnly: true
            {{- end }}
            {{- if .Values.clientCA.configMap }}
            - name: client-ca
              mountPath: /etc/ichor/client-ca
              readOnly: true
            {{- end }}
            {{- with .Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: log # its key filter changes the log level without a restart
          configMap:
            name: ichor-log
            optional: true
        - name: tmp # holds the snapshot during an etcdRestore
          emptyDir: {}
        {{- range $index, $claim := $claims }}
        - name: claim-{{ $index }} # the name of a claim may be too long for a volume, or contain dots
          persistentVolumeClaim:
            claimName: {{ $claim | quote }}
        {{- end }}
        {{- if .Values.certManager.enabled }}
        - name: tls
          secret:
            secretName: ichor-webhook-cert
        {{- end }}
        {{- if .Values.clientCA.configMap }}
        - name: client-ca
          configMap:
            name: {{ .Values.clientCA.configMap | quote }}
        {{- end }}
        {{- with .Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- if .Values.podDisruptionBudget.enabled }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ichor-controller
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ichor.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # a replica that is not ready does not block a drain
  selector:
    matchLabels:
      {{- include "ichor.selector" . | nindent 6 }}
{{- end }}
