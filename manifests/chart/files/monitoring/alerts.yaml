# Alerts that need manual action. docs/guides/alerts.md has the remedies. The ServiceMonitor sets job="ichor".
# The Prometheus Operator routes an alert to an AlertmanagerConfig by its label namespace.
#
# The alerts about machines and operations have two parts. The first names the object. The second uses a total, and applies only if
# too many objects are in one state to name them all.
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: ichor
  namespace: ichor-system
spec:
  groups:
  - name: ichor
    rules:
    # Only the leader reports the states, and an upgrade moves it. These two rules drop the labels of its Pod. While no leader
    # reports, they repeat their own last result, so that no alert resolves. They must precede the alerts in this group.
    - record: ichor:machine_state_seconds
      expr: >-
        max by (taloscluster, talosmachine, node, role, state, reason, patch, talosoperation)
        (ichor_machine_state_seconds{job="ichor"} or (ichor:machine_state_seconds unless on () ichor_unnamed_objects{job="ichor"}))
      labels: {namespace: ichor-system}
    - record: ichor:operation_state
      expr: >-
        max by (taloscluster, talosoperation, kind, version, state)
        (ichor_operation_state{job="ichor"} or (ichor:operation_state unless on () ichor_unnamed_objects{job="ichor"}))
      labels: {namespace: ichor-system}
    - alert: IchorDown
      expr: absent(up{job="ichor"} == 1)
      for: 5m
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: No replica of Ichor is up
        description: Requests for Ichor's objects are denied, and nothing is reconciled. Check kubectl get pods -n ichor-system.
    # After five minutes without any replica, IchorDown fires instead.
    - alert: IchorNoLeader
      expr: >-
        absent(leader_election_master_status{job="ichor", name="ichor-controller"} == 1)
        and on () max_over_time(up{job="ichor"}[5m]) == 1
      for: 5m
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: Ichor has no leader
        description: A replica has been up, but nothing is reconciled. Check the Lease ichor-controller in namespace ichor-system, and the logs.
    - alert: IchorSeveralLeaders
      expr: sum(leader_election_master_status{job="ichor", name="ichor-controller"}) > 1
      for: 2m
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: Ichor has more than one leader
        description: "{{ $value }} replicas report that they are the leader. Only the holder of the Lease can act, but this state must not last. Check the clocks of their machines."
    - alert: IchorWebhookUnreachable
      expr: max(ichor_webhook_unreachable{job="ichor"}) > 0 # the leader has already waited for a minute
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: The API server cannot reach Ichor's webhook
        description: Nobody can create or edit Ichor's objects, and no automatic upgrade or reboot starts. ichor status -n ichor-system shows the error, and docs/guides/troubleshooting.md#failed-calling-webhook has the usual causes.
    - alert: IchorAdmissionErrors
      expr: >-
        sum by (webhook) (rate(controller_runtime_webhook_requests_total{job="ichor", code=~"5.."}[5m])) > 0
        or sum by (resource) (rate(ichor_admission_decisions_total{job="ichor", reason=~"InternalError|Timeout"}[5m])) > 0
      for: 10m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: Admission of {{ or $labels.webhook $labels.resource }} by Ichor fails
        description: Requests are denied, because the webhook, an access review or a read from the API server failed. Search the logs for the UID of the request.
    - alert: IchorAdmissionSlow
      expr: histogram_quantile(0.99, sum by (webhook, le) (rate(controller_runtime_webhook_latency_seconds_bucket{job="ichor"}[5m]))) > 2
      for: 10m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: The webhook {{ $labels.webhook }} of Ichor takes {{ $value | humanizeDuration }}
        description: The API server denies requests after 5 s. The usual cause is slow access reviews and reads from the API server.
    - alert: IchorReconcileErrors
      expr: sum by (controller) (increase(controller_runtime_reconcile_errors_total{job="ichor"}[15m])) > 5
      for: 15m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: The controller {{ $labels.controller }} of Ichor keeps failing
        description: "{{ $value | humanize }} errors in 15 minutes, without temporary conditions. Check the logs and the conditions of the objects."
    - alert: IchorQueueWaits
      expr: max by (controller) (workqueue_depth{job="ichor"}) > 0
      for: 30m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: Objects of {{ $labels.controller }} wait for a worker
        description: The queue has not been empty for half an hour. The API server or the machines are slow, or --reclaim-concurrency, --machine-concurrency or --operation-concurrency is too small.
    - alert: IchorUndecodableObjects
      expr: max by (controller) (ichor_undecodable_objects{job="ichor"}) > 0
      for: 5m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: Ichor cannot read {{ $value }} of the objects of {{ $labels.controller }}
        description: These objects are not reconciled; others are not affected. Events contain their names. The CRDs may be older or newer than the controller.
    - alert: IchorReclaimFailed
      expr: sum(increase(ichor_reclaims_ended_total{job="ichor", phase="Failed"}[1h])) > 0
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: A reclaim failed
        description: A reset was recorded or sent, but its effect was not observed. Check kubectl get machinereclaims -n ichor-system, and the machine.
    # kube-prometheus would mute the severity info.
    - alert: IchorUpgradeRunning
      expr: ichor:operation_state{state="Upgrading"}
      labels: {severity: none, namespace: ichor-system}
      annotations:
        summary: "{{ $labels.kind }} of cluster {{ $labels.taloscluster }} to {{ $labels.version }}"
        description: This alert is active from the first step of the upgrade until it is completed or cancelled. ichor operation show {{ $labels.talosoperation }} -n ichor-system shows its progress or its result.
    - alert: IchorOperationFailed
      expr: >-
        ichor:operation_state{state="StepFailed"}
        or (max(ichor_operations_failed{job="ichor"}) > 0
        unless on () ichor_unnamed_objects{job="ichor", state="StepFailed"} == 0)
      for: 5m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with $labels.talosoperation }}Operation {{ . }} of cluster {{ $labels.taloscluster }}{{ else }}An operation{{ end }} has failed"
        description: A step has failed, and needs manual action. ichor operation show {{ or $labels.talosoperation "NAME" }} -n ichor-system explains the reason and how to continue.
    - alert: IchorOperationUnconfirmed
      expr: >-
        ichor:operation_state{state="Unconfirmed"}
        or (max(ichor_operations_unconfirmed{job="ichor"}) > 0
        unless on () ichor_unnamed_objects{job="ichor", state="Unconfirmed"} == 0)
      for: 5m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with $labels.talosoperation }}Operation {{ . }} of cluster {{ $labels.taloscluster }}{{ else }}An operation{{ end }} would do harm that nobody has confirmed"
        description: It is held. ichor operation show {{ or $labels.talosoperation "NAME" }} -n ichor-system names the failed preflight check and its remedy.
    - alert: IchorOperationPaused
      expr: >-
        ichor:operation_state{state="Delayed"}
        or (max(ichor_operations_delayed{job="ichor"}) > 0
        unless on () ichor_unnamed_objects{job="ichor", state="Delayed"} == 0)
      for: 1h
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with $labels.talosoperation }}Operation {{ . }} of cluster {{ $labels.taloscluster }}{{ else }}An operation{{ end }} has been paused for more than an hour"
        description: No step has failed. A person has paused it, or it waits for something other than a maintenance window. ichor operation show {{ or $labels.talosoperation "NAME" }} -n ichor-system explains what it waits for.
    - alert: IchorMachineOverdue
      expr: >-
        ichor:machine_state_seconds{state="Overdue"} > 1800
        or (max(ichor_operation_machine_wait_seconds{job="ichor"}) > 1800
        unless on () ichor_unnamed_objects{job="ichor", state="Overdue"} == 0)
      for: 5m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} has kept a shutdown waiting for more than half an hour"
        description: The machine still runs, or it is off while others are back. Until the shutdown is completed, no other operation can stop a machine of this cluster. ichor operation show {{ or $labels.talosoperation "NAME" }} -n ichor-system shows the details.
    - alert: IchorClusterNotReady
      expr: max by (reason) (ichor_clusters{job="ichor", reason=~"Conflict|SecretsBundleUnavailable"}) > 0
      for: 15m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: TalosClusters are not ready with reason {{ $labels.reason }}
        description: "{{ $value }} TalosClusters have this reason, and Ichor cannot manage them. kubectl get talosclusters -n ichor-system -o wide lists them, and ichor cluster show NAME -n ichor-system explains the next step."
    - alert: IchorClusterCAEnds
      expr: min by (taloscluster) (ichor_cluster_ca_expiry_timestamp_seconds{job="ichor"}) - time() < 90 * 86400
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: A CA of cluster {{ $labels.taloscluster }} has less than 90 days left
        description: When it expires, nothing accepts its certificates, and the cluster stops working. ichor cluster show NAME -n ichor-system shows the CA and the day. ichor cluster rotate-ca renews the CAs talos and kubernetes, but no other.
    - alert: IchorOnBattery
      expr: max by (taloscluster) (ichor_ups_state{job="ichor", state=~"OnBattery|PowerCut"}) > 0
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: Cluster {{ $labels.taloscluster }} runs on battery
        description: Its UPS has lost the mains. ichor cluster show {{ $labels.taloscluster }} -n ichor-system says when Ichor shuts the cluster down.
    - alert: IchorUPSSilent
      expr: max by (taloscluster) (ichor_ups_state{job="ichor", state="UPSSilent"}) > 0
      for: 5m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: The UPS of cluster {{ $labels.taloscluster }} cannot be read
        description: Ichor would not notice a power cut. ichor cluster show {{ $labels.taloscluster }} -n ichor-system shows the cause.
    - alert: IchorUPSDischarging
      expr: max by (taloscluster) (ichor_ups_warning{job="ichor", reason="DischargingOnMains"}) > 0
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: The UPS of cluster {{ $labels.taloscluster }} is nearly empty, but reports mains
        description: Ichor shuts nothing down. If the mains have failed, shut the cluster down yourself, and set onlinedischarge_onbattery in ups.conf.
    - alert: IchorUPSSetup
      expr: max by (taloscluster) (ichor_ups_warning{job="ichor", reason!="DischargingOnMains"}) > 0
      for: 30m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: The UPS of cluster {{ $labels.taloscluster }} would fail in an outage
        description: ichor cluster show {{ $labels.taloscluster }} -n ichor-system shows the cause and the remedy.
    - alert: IchorEtcdAlarm
      expr: max by (taloscluster, alarm) (ichor_etcd_alarm{job="ichor"}) > 0
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: The etcd of cluster {{ $labels.taloscluster }} has the alarm {{ $labels.alarm }}
        description: Kubernetes stores no changes. ichor cluster show NAME -n ichor-system explains the next step.
    - alert: IchorEtcdNearlyFull
      expr: max by (taloscluster) (ichor_etcd_size_bytes{job="ichor"} / ichor_etcd_quota_bytes{job="ichor"}) >= 0.8
      for: 15m
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: The etcd of cluster {{ $labels.taloscluster }} has reached {{ $value | humanizePercentage }} of its quota
        description: At the quota, Kubernetes stores no changes. Release unused space with ichor etcd defragment --cluster NAME -n ichor-system, or raise the quota.
    - alert: IchorEtcdFragmented
      expr: >-
        max by (taloscluster) ((ichor_etcd_size_bytes{job="ichor"} - ichor_etcd_used_bytes{job="ichor"})
        / ichor_etcd_quota_bytes{job="ichor"}) >= 0.25
      for: 30m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: Unused space takes {{ $value | humanizePercentage }} of the quota of etcd in cluster {{ $labels.taloscluster }}
        description: Talos never releases it. ichor etcd defragment --cluster NAME -n ichor-system does.
    - alert: IchorBootstrapLost
      expr: max(ichor_clusters{job="ichor", reason="BootstrapLost"}) > 0
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: The first control plane of a new cluster did not start etcd
        description: Its Bootstrap was lost, and Ichor does not request another one by itself. Start all approved control planes of the cluster. Then run kubectl describe talosclusters -n ichor-system and use the command in the condition BootstrapLost.
    - alert: IchorMachineConflict
      expr: max(ichor_discovery_reported_addresses{job="ichor", reason="Conflict"}) > 0
      for: 15m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: A machine in maintenance mode has the UUID of another one
        description: "{{ $value }} such machines were found. They get no configuration, and the known machines are not affected. kubectl get events -n ichor-system --field-selector reason=Conflict shows both machines and what to do."
    - alert: IchorProvisioningStuck
      expr: >-
        ichor:machine_state_seconds{state="NotJoined", reason!~"AwaitingApproval|BootstrapLost|Rejected"} > 1800
        or (max by (reason) (ichor_machine_wait_seconds{job="ichor", joined="false", reason!~"AwaitingApproval|BootstrapLost|Rejected"}) > 1800
        unless on () ichor_unnamed_objects{job="ichor", state="NotJoined"} == 0)
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} does not join, with reason {{ $labels.reason }}"
        description: It is approved, and has been waiting for more than half an hour. ichor machine show {{ or $labels.talosmachine "NAME" }} -n ichor-system explains what it waits for.
    # A machine with a failed change has no other state, so it has no other alert.
    - alert: IchorChangeFailed
      expr: ichor:machine_state_seconds{state="ChangeFailed"} > 300
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with $labels.patch }}Patch {{ . }}{{ else }}A change{{ end }} has failed on machine {{ or $labels.node $labels.talosmachine }} of cluster {{ $labels.taloscluster }}"
        description: No further machine gets the change. ichor status {{ $labels.taloscluster }} -n ichor-system shows the cause and how to revert it.
    - alert: IchorMachineNotReady
      expr: >-
        ichor:machine_state_seconds{state="Unhealthy"} > 900
        or (max by (reason) (ichor_machine_unhealthy_seconds{job="ichor"}) > 900
        unless on () ichor_unnamed_objects{job="ichor", state="Unhealthy"} == 0)
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} is not healthy, with reason {{ $labels.reason }}"
        description: It has not been healthy for more than 15 minutes. ichor machine show {{ or $labels.talosmachine "NAME" }} -n ichor-system explains the reason.
    - alert: IchorMachineRestarts
      expr: >-
        ichor:machine_state_seconds{state="Restarting"}
        or (max by (reason) (ichor_machines_restarting{job="ichor"}) > 0
        unless on () ichor_unnamed_objects{job="ichor", state="Restarting"} == 0)
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} keeps restarting, with reason {{ $labels.reason }}"
        description: The machine or its kubelet has restarted at least three times, and Ichor has not caused that. ichor machine show {{ or $labels.talosmachine "NAME" }} -n ichor-system says since when.
    - alert: IchorVolumeFailed
      expr: >-
        ichor:machine_state_seconds{state="VolumeFailed"}
        or (max by (reason) (ichor_machines_with_failed_volumes{job="ichor"}) > 0
        unless on () ichor_unnamed_objects{job="ichor", state="VolumeFailed"} == 0)
      for: 10m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} has a declared volume that does not work, with reason {{ $labels.reason }}"
        description: Its disk may have failed, although the machine is ready. ichor status -n ichor-system names the volume.
    # For each reason, a healthy member of a cluster has only one of the following alerts.
    - alert: IchorMachineDrifted
      expr: >-
        ichor:machine_state_seconds{state="Waiting",
        reason=~"ApplyFailed|AwaitingAcceptance|BundleDiffers|ChangePending|ChangeUndone|ConfigDiffFailed|Conflict|ControlPlaneOverCap|DryRunFailed|InstallTimeOnlyChange|KubernetesUnavailable|NetworkTryFailed|NodeDrifted|Rebooting|RenderFailed|TryingAPIServer|TryingKubelet|TryingNetwork|UnsupportedTalosVersion"}
        > 3600
        or (max by (reason) (ichor_machine_wait_seconds{job="ichor", joined="true",
        reason=~"ApplyFailed|AwaitingAcceptance|BundleDiffers|ChangePending|ChangeUndone|ConfigDiffFailed|Conflict|ControlPlaneOverCap|DryRunFailed|InstallTimeOnlyChange|KubernetesUnavailable|NetworkTryFailed|NodeDrifted|Rebooting|RenderFailed|TryingAPIServer|TryingKubelet|TryingNetwork|UnsupportedTalosVersion"})
        > 3600
        unless on () ichor_unnamed_objects{job="ichor", state="Waiting"} == 0)
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} is not kept as declared, with reason {{ $labels.reason }}"
        description: It runs, but for more than an hour, its configuration has differed from the objects, or could not be compared. ichor machine show {{ or $labels.talosmachine "NAME" }} -n ichor-system explains the reason.
    - alert: IchorDrainBlocked
      expr: >-
        ichor:machine_state_seconds{state="Waiting", reason="DrainBlocked"} > 900
        or (max(ichor_machine_wait_seconds{job="ichor", reason="DrainBlocked"}) > 900
        unless on () ichor_unnamed_objects{job="ichor", state="Waiting"} == 0)
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} cannot be drained for its reboot"
        description: Its Node is cordoned, and other machines of the cluster wait for it. ichor machine show {{ or $labels.talosmachine "NAME" }} -n ichor-system names the pods that cannot be evicted.
    - alert: IchorChangeWaits
      expr: >-
        ichor:machine_state_seconds{state="Waiting",
        reason=~"Cluster(LockHeld|ShuttingDown|Transitioning)|HealthCheckFailed|OperationInProgress|Paused|RebootRequired"}
        > 86400
        or (max by (reason) (ichor_machine_wait_seconds{job="ichor", joined="true",
        reason=~"Cluster(LockHeld|ShuttingDown|Transitioning)|HealthCheckFailed|OperationInProgress|Paused|RebootRequired"})
        > 86400
        unless on () ichor_unnamed_objects{job="ichor", state="Waiting"} == 0)
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} has been waiting for a change for more than a day, with reason {{ $labels.reason }}"
        description: The machine runs with its old configuration. ichor machine show {{ or $labels.talosmachine "NAME" }} -n ichor-system explains what the change waits for, such as a reboot.
    - alert: IchorMachinePending
      expr: >-
        ichor:machine_state_seconds{reason="AwaitingApproval"} > 86400
        or (max(ichor_machine_wait_seconds{job="ichor", reason="AwaitingApproval"}) > 86400
        unless on () sum(ichor_unnamed_objects{job="ichor", state=~"NotJoined|Waiting"}) == 0)
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: "{{ with or $labels.node $labels.talosmachine }}Machine {{ . }}{{ else }}A machine{{ end }}{{ with $labels.taloscluster }} of cluster {{ . }}{{ end }} has been waiting for approval for more than a day"
        description: Approve it as ichor machine show {{ or $labels.talosmachine "NAME" }} -n ichor-system explains, or reject it with ichor machine reject {{ or $labels.talosmachine "NAME" }} -n ichor-system.
    - alert: IchorBackupStale
      expr: max by (talosetcdbackup, taloscluster) (ichor_backup_stale{job="ichor"}) > 0
      for: 15m
      labels: {severity: critical, namespace: ichor-system}
      annotations:
        summary: The backup {{ $labels.talosetcdbackup }} of cluster {{ $labels.taloscluster }} has no recent snapshot
        description: Its newest snapshot is older than twice the interval of its schedule, and a restore would lose all later changes. ichor backup list -n ichor-system shows the cause.
    - alert: IchorBackupFailing
      expr: max by (talosetcdbackup, taloscluster) (ichor_backup_ready{job="ichor"}) == 0
      for: 1h
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: The backup {{ $labels.talosetcdbackup }} of cluster {{ $labels.taloscluster }} has not been ready for an hour
        description: Ichor retries failed snapshots by itself. ichor backup list -n ichor-system shows the cause.
    - alert: IchorCertificateEnds
      expr: >-
        min by (certificate) ((ichor_serving_certificate_expiry_timestamp_seconds{job="ichor"} - time())
        / ichor_serving_certificate_lifetime_seconds{job="ichor"}) < 0.2
      for: 5m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: The webhook's certificate ({{ $labels.certificate }}) has {{ $value | humanizePercentage }} of its validity left
        description: It should have been renewed when a third was left. After it expires, all requests for Ichor's objects are denied. Check the logs, and with cert-manager the Certificate ichor-webhook.
    - alert: IchorCertificateRefused
      expr: sum(increase(ichor_serving_certificate_reloads_total{job="ichor", result="refused"}[15m])) > 0
      for: 15m
      labels: {severity: warning, namespace: ichor-system}
      annotations:
        summary: Ichor rejects its new serving certificate
        description: The old certificate stays in use until it expires. The new one is damaged, does not match its key or the name of the Service, or was not issued by a CA in the caBundle. The logs contain the reason.
