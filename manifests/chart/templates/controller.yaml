{{- /* helm upgrade --reuse-values from an earlier chart has no backups. */ -}}
{{- $claims := (.Values.backups).claims | default list -}}
# Runs the reconcilers (one leader) and the webhook (every replica) in one process.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ichor-controller
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "ichor.labels" . | nindent 4 }}
    app.kubernetes.io/component: controller
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels:
      {{- include "ichor.selector" . | nindent 6 }}
  strategy:
    rollingUpdate: # keeps one replica for admission
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels:
        {{- include "ichor.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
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
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      terminationGracePeriodSeconds: 60 # enough to finish or record a reset
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        {{- if $claims }}
        fsGroup: 65532 # makes the claims writable
        fsGroupChangePolicy: OnRootMismatch
        {{- end }}
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints: # replicas on different machines
        {{- with .Values.topologySpreadConstraints }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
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
              containerPort: 9443
            - name: admin # probes and metrics
              containerPort: 8080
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
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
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
