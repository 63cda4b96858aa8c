# Runs the reconcilers (one leader) and the webhook (every replica) in one process.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: ichor-controller
  namespace: ichor-system
  labels:
    app.kubernetes.io/component: controller
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: ichor
      app.kubernetes.io/component: controller
  strategy:
    rollingUpdate: # keeps one replica for admission
      maxUnavailable: 0
      maxSurge: 1
  template:
    metadata:
      labels:
        app.kubernetes.io/name: ichor
        app.kubernetes.io/component: controller
    spec:
      serviceAccountName: ichor-controller
      priorityClassName: system-cluster-critical # required for admission and for wipes in progress
      terminationGracePeriodSeconds: 60 # enough to finish or record a reset
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints: # replicas on different machines
      - maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
        matchLabelKeys: [pod-template-hash] # if the old Pods of a rollout counted, both new ones could get the same machine
        labelSelector:
          matchLabels:
            app.kubernetes.io/name: ichor
            app.kubernetes.io/component: controller
      tolerations: # a cluster may have only control planes
      - key: node-role.kubernetes.io/control-plane
        operator: Exists
        effect: NoSchedule
      - key: node.kubernetes.io/unschedulable # on a single machine, Ichor must start again to uncordon it
        operator: Exists
        effect: NoSchedule
      containers:
      - name: controller
        image: ichor:v0.13.0 # set name and tag with the "images" field of an overlay's kustomization
        imagePullPolicy: IfNotPresent
        args:
        - controller
        - --namespace=ichor-system
        - --log-format=json
        - --log-filter=info
        - --log-filter-file=/etc/ichor/log/filter
        - --backup-egress-ports=443,6443,50000 # as in networkpolicy.yaml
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
          requests:
            cpu: 50m
            memory: 64Mi
          limits:
            memory: 256Mi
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
      volumes:
      - name: log # its key filter changes the log level without a restart
        configMap:
          name: ichor-log
          optional: true
      - name: tmp # holds the snapshot during an etcdRestore
        emptyDir: {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ichor-controller
  namespace: ichor-system
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow # a replica that is not ready does not block a drain
  selector:
    matchLabels:
      app.kubernetes.io/name: ichor
      app.kubernetes.io/component: controller
