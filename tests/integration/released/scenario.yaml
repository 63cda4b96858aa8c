# What a release is asked to do while it is recorded. Each entry is a cluster.
#
# machines: each with the call at which its work stops. It takes the call, but does not carry it out before the controller is
#           killed. Names that begin with "worker" or "cp" have an approved TalosMachine.
# calls:    all calls that the last step requires of a machine, in their order, if there are others.
# cluster:  more fields of the TalosCluster. With "bootstrap", the release installs the machines.
# talos:    the version that the machines run, if it is not the simulator's default.
# separate: whether the cluster has a Kubernetes API and an etcd of its own. Its keys are then part of the recording.
# longhorn: whether that API has Longhorn, with the only replica of a volume on the machine "worker".
# ceph:     whether that API has Ceph, with one OSD down. When the work is continued, a second one is down for a while.
# offline:  whether "ichor backup restore --from" begins to restore the cluster's snapshot after the controller is killed. The recording then has
#           its state folder.
# boards:   whether the machines run an image with the overlay of a board.
# dead:     a control plane that has no TalosMachine, and is off. It runs again when the work is continued.
# troubles: machines with "diskPressure", "noNameServer" or "failedInstaller", and those that a step powers "off".
# awaits:   what holds the work: "trial", "confirmation", "pruning", "risk", "correction", "unpause" or "acceptance".
#           For an acceptance, the last step is undone by hand.
# before:   objects that exist before the machines are approved.
# steps:    lists of objects, which get the cluster as their clusterRef and as their default name. A step begins when the
#           controller has nothing left to do. An object with "delete" is deleted.
# byHand:   texts that a person replaces in the configuration of each machine, after the last step. The release then reads the machines.

reboot:
  machines: {cp: null, worker: Reboot}
  steps:
  - - {kind: TalosOperation, spec: {kind: reboot, node: {name: "${cluster}-worker"}}}

poweroff:
  machines: {cp: null, worker: Shutdown}
  steps:
  - - {kind: TalosOperation, spec: {kind: powerOff, node: {name: "${cluster}-worker"}}}

reset:
  machines: {cp: null, worker: Reset}
  steps:
  - - {kind: TalosOperation, spec: {kind: reset, node: {name: "${cluster}-worker", confirm: "${cluster}-worker"}}}

remove:
  machines: {cp: null, worker: Reset}
  steps:
  - - {kind: TalosOperation, spec: {kind: remove, node: {name: "${cluster}-worker", confirm: "${cluster}-worker"}}}

# The control plane waits for the worker.
shutdown:
  machines: {cp: Shutdown, worker: Shutdown}
  steps:
  - - {kind: TalosOperation, spec: {kind: shutdown}}

deadline:
  machines: {cp: Shutdown, worker: Shutdown}
  steps:
  - - {kind: TalosOperation, spec: {kind: shutdown, shutdown: {within: 15m}}}

# One reclaim has sent its reset, and the other one waits for the UUID.
reclaim:
  machines: {cp: null, orphan: Reset, stray: Reset}
  steps:
  - - {kind: MachineReclaim, spec: {address: "${orphan.address}", clusterCredentials: true}}
    - kind: Secret
      metadata: {name: "reclaim-talosconfig-${cluster}"}
      type: ichor.maesh.dev/talosconfig
      data: {talosconfig: "${talosconfig}"}
    - kind: MachineReclaim
      metadata: {name: "${cluster}-stray"}
      spec: {address: "${stray.address}", credentialSecretRef: {name: "reclaim-talosconfig-${cluster}"}}
  - - {kind: MachineReclaim, spec: {address: "${orphan.address}", clusterCredentials: true, confirmUUID: "${orphan.uuid}"}}

# A cluster whose endpoint answers would get no Bootstrap, so the first step sets it.
converged:
  machines: {cp: null, worker: null}
  cluster: &new {bootstrap: true, kubernetesAccess: bundle, endpoint: "https://${cp.address}:6443"}
  steps:
  - - kind: TalosCluster
      spec: &running
        endpoint: "${endpoint}"
        accept: [{setting: endpoint, value: "${endpoint}"}]
        bootstrap: true
        kubernetesAccess: bundle
        talosVersion: v1.14.0
        kubernetesVersion: v1.37.2
        secretsBundleRef: {name: "${cluster}"}
  - - {kind: TalosConfigPatch, spec: {patch: 'machine: {sysctls: {vm.max_map_count: "262144"}}'}}

# The change waits for a person to reboot the machine.
staged:
  machines: {cp: null}
  cluster: *new
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - {kind: TalosConfigPatch, spec: {patch: 'machine: {env: {STAGED: "yes"}}'}}

# The version of the machine has decided what the staged change needs.
assessed:
  machines: {cp: null}
  cluster: *new
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - {kind: TalosConfigPatch, spec: {patch: 'machine: {env: {STAGED: "yes"}, udev: {rules: [a]}}'}}

# The migration from contract v1.11, which releases before 0.8.0 stage for a reboot. The patch is the one that "ichor config migrate" writes.
migrated:
  machines: {cp: null}
  cluster: &old {<<: *new, versionContract: v1.11}
  steps:
  - - {kind: TalosCluster, spec: {<<: *running, versionContract: v1.11}}
  - - {kind: TalosCluster, spec: &migrated {<<: *running, versionContract: v1.14, contractPatches: 1}}
    - &keep
      kind: TalosConfigPatch
      spec:
        contract: v1.14
        priority: -1000
        patch: |
          {apiVersion: v1alpha1, kind: SecurityProfileConfig, $patch: delete}
          ---
          {apiVersion: v1alpha1, kind: FilesystemTrimConfig, $patch: delete}
          ---
          {apiVersion: v1alpha1, kind: VolumeConfig, name: EPHEMERAL, $patch: delete}
          ---
          {apiVersion: v1alpha1, kind: KubeAPIServerConfig, startupProbes: false}
          ---
          {apiVersion: v1alpha1, kind: KubeAuthenticationConfig, $patch: delete}
          ---
          {apiVersion: v1alpha1, kind: KubeAuthenticationConfig, configuration: {anonymous: {enabled: false}, jwt: []}}

# On the only control plane of Ichor's own cluster, the same migration waits for the acceptance withoutTry.
untried:
  machines: {cp: null}
  calls: {cp: [ApplyConfiguration, Reboot]}
  cluster: *old
  awaits: risk
  steps:
  - - {kind: TalosCluster, spec: {<<: *running, versionContract: v1.11}}
  - - {kind: TalosCluster, spec: {<<: *migrated, kubernetesAccess: self, rebootPolicy: rolling}}
    - *keep

# A controller of Talos cannot use the change on the worker, so the control plane does not get it.
unusable:
  machines: {cp: null, worker: null}
  calls: {cp: [ApplyConfiguration], worker: [ApplyConfiguration, ApplyConfiguration]}
  cluster: *new
  awaits: correction
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - {kind: TalosConfigPatch, spec: {patch: '{apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPod: 200}}'}}

# One control plane has the change, and its API server has not come back yet. The other one waits.
trial:
  machines: {cp: ApplyConfiguration, cp2: ApplyConfiguration}
  cluster: *new
  awaits: trial
  steps: &flag
  - - {kind: TalosCluster, spec: *running}
  - - kind: TalosConfigPatch
      spec:
        target: {role: controlplane}
        patch: '{apiVersion: v1alpha1, kind: KubeAPIServerConfig, extraArgs: {goaway-chance: "0.001"}}'

# A person has repaired that control plane, and the patch still exists.
undone:
  machines: {cp: ApplyConfiguration, cp2: ApplyConfiguration}
  cluster: *new
  awaits: acceptance
  steps: *flag

# Flux has deleted all its patches, and the machine keeps their settings.
pruned:
  machines: {cp: ApplyConfiguration}
  cluster: *new
  awaits: pruning
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - kind: TalosConfigPatch
      metadata: {name: "${cluster}-a", labels: &flux {kustomize.toolkit.fluxcd.io/name: lab, kustomize.toolkit.fluxcd.io/namespace: flux-system}}
      spec: {patch: 'machine: {sysctls: {vm.max_map_count: "262144"}}'}
    - kind: TalosConfigPatch
      metadata: {name: "${cluster}-b", labels: *flux}
      spec: {patch: 'machine: {sysctls: {vm.swappiness: "0"}}'}
  - - {kind: TalosConfigPatch, metadata: {name: "${cluster}-a"}, delete: true}
    - {kind: TalosConfigPatch, metadata: {name: "${cluster}-b"}, delete: true}

# The cluster has two patches that no tool owns.
declared:
  machines: {cp: null}
  cluster: *new
  steps:
  - - {kind: TalosCluster, spec: *running}
  - &declared
    - {kind: TalosConfigPatch, metadata: {name: "${cluster}-a"}, spec: {patch: 'machine: {sysctls: {vm.max_map_count: "262144"}}'}}
    - {kind: TalosConfigPatch, metadata: {name: "${cluster}-b"}, spec: {patch: 'machine: {sysctls: {vm.swappiness: "0"}}'}}

# A person has deleted both patches at once, and the machine keeps their settings.
deleted:
  machines: {cp: ApplyConfiguration}
  cluster: *new
  awaits: pruning
  steps:
  - - {kind: TalosCluster, spec: *running}
  - *declared
  - - {kind: TalosConfigPatch, metadata: {name: "${cluster}-a"}, delete: true}
    - {kind: TalosConfigPatch, metadata: {name: "${cluster}-b"}, delete: true}

# A person has accepted subnets for the worker's kubelet that select none of its addresses.
outside:
  machines: {cp: null, worker: null}
  cluster: *new
  steps:
  - - kind: TalosCluster
      spec:
        <<: *running
        accept: [{setting: endpoint, value: "${endpoint}"}, {setting: outsideSubnets, value: validSubnets=192.0.2.0/24}]
  - - kind: TalosConfigPatch
      spec:
        target: {role: worker}
        patch: '{apiVersion: v1alpha1, kind: KubeNodeConfig, nodeIP: {validSubnets: [192.0.2.0/24]}}'

# Flux has requested a reset, which needs manual action because the cluster is paused. This recording also gets the Lease that lists such requests.
paused:
  machines: {cp: null, worker: Reset}
  cluster: {paused: true}
  awaits: unpause
  steps:
  - - kind: TalosOperation
      metadata: {labels: *flux}
      spec: {kind: reset, node: {name: "${cluster}-worker", confirm: "${cluster}-worker"}}

rolling:
  machines: {cp: Reboot}
  cluster: *new
  steps:
  - - {kind: TalosCluster, spec: {<<: *running, rebootPolicy: rolling}}
  - - {kind: TalosConfigPatch, spec: {patch: 'machine: {env: {ROLLING: "yes"}}'}}

# One machine has got its Reboot, and the others wait for it.
rollout:
  machines: {cp: null, worker: Reboot, worker2: null}
  calls: {cp: &staged [ApplyConfiguration, Reboot], worker: *staged, worker2: *staged}
  cluster: *new
  steps:
  - - {kind: TalosCluster, spec: {<<: *running, rebootPolicy: rolling}}
  - - {kind: TalosConfigPatch, spec: {patch: 'machine: {env: {ROLLING: "yes"}}'}}

# A rollout in a cluster with old problems. It waits for Ceph only if that gets worse, and skips the worker that is off.
degraded:
  machines: {cp: null, worker: Reboot, worker2: null}
  calls: {cp: *staged, worker: *staged, worker2: *staged}
  cluster: *new
  separate: true
  ceph: true
  troubles: {cp: diskPressure, worker2: "off"}
  steps:
  - - {kind: TalosCluster, spec: {<<: *running, rebootPolicy: rolling, waitForStorage: true, drain: {enabled: false}}}
  - - {kind: TalosOperation, spec: {kind: powerOff, node: {name: "${cluster}-worker2", noDrain: true}}}
  - - {kind: TalosConfigPatch, spec: {patch: 'machine: {env: {ROLLING: "yes"}}'}}

# The machine has staged new name servers while its old ones were silent. Talos cannot set one of its sysctls.
unresolved:
  machines: {cp: null}
  cluster: *new
  troubles: {cp: noNameServer}
  before:
  - {kind: TalosConfigPatch, metadata: {name: "${cluster}-sysctl"}, spec: {patch: 'machine: {sysctls: {no.such: "1"}}'}}
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - kind: TalosConfigPatch
      spec:
        patch: |
          machine: {env: {STAGED: "yes"}}
          ---
          {apiVersion: v1alpha1, kind: ResolverConfig, nameservers: [{address: 192.0.2.53}]}

# The control plane has staged a typo, which then fails on the worker.
unsafe:
  machines: {cp: null, worker: null}
  calls: {cp: [ApplyConfiguration], worker: [ApplyConfiguration, ApplyConfiguration]}
  cluster: *new
  awaits: correction
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - {kind: TalosConfigPatch, metadata: {name: "${cluster}-env"}, spec: {target: {role: controlplane}, patch: 'machine: {env: {STAGED: "yes"}}'}}
    - {kind: TalosConfigPatch, spec: {target: {role: controlplane}, patch: &typo '{apiVersion: v1alpha1, kind: KubeletConfig, config: {maxPod: 200}}'}}
  - - {kind: TalosConfigPatch, spec: {patch: *typo}}

# The worker's installer has failed. So the new endpoint has failed on it, and the control plane waits.
unbootable:
  machines: {cp: null, worker: null}
  calls: {cp: [ApplyConfiguration]}
  cluster: *new
  troubles: {worker: failedInstaller}
  steps:
  - - {kind: TalosCluster, spec: *running}
  - []

# A person has reverted the version before the window of its automatic upgrade. The machine trusts the issuers of two patches, which
# releases after 0.11.0 refuse to merge.
withdrawn:
  machines: {cp: null}
  cluster: *new
  before:
  - kind: TalosConfigPatch
    metadata: {name: "${cluster}-a"}
    spec:
      target: {role: controlplane}
      patch: |
        apiVersion: v1alpha1
        kind: KubeAuthenticationConfig
        configuration:
          jwt: [{issuer: {url: "https://first.example", audiences: [lab]}, claimMappings: {username: {claim: sub, prefix: "first:"}}}]
  - kind: TalosConfigPatch
    metadata: {name: "${cluster}-b"}
    spec:
      target: {role: controlplane}
      priority: 10
      patch: |
        apiVersion: v1alpha1
        kind: KubeAuthenticationConfig
        configuration:
          jwt: [{issuer: {url: "https://second.example", audiences: [lab]}, claimMappings: {username: {claim: sub, prefix: "second:"}}}]
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - kind: TalosCluster
      spec: {<<: *running, upgradePolicy: automatic, talosVersion: v1.14.3, maintenanceWindows: [{schedule: "0 0 29 2 *", duration: 1m}]}
  - - {kind: TalosCluster, spec: {<<: *running, upgradePolicy: automatic}}

# Values that releases after 0.11.0 refuse in a new request. The machine runs those of the first patch.
harmful:
  machines: {cp: null}
  cluster: *old
  before:
  - kind: TalosConfigPatch
    spec:
      patch: |
        machine:
          kubelet: {clusterDNS: [10.96.0]}
          systemDiskEncryption:
            ephemeral: {provider: luks, keys: [{slot: 0, nodeID: {}}]}
  steps:
  - - {kind: TalosCluster, spec: {<<: *running, versionContract: v1.11}}
  - - kind: TalosConfigPatch
      metadata: {name: "${cluster}-time"}
      spec: {target: {role: worker}, patch: 'machine: {time: {servers: ["ntp://pool.example"]}}'}
    - kind: TalosEtcdBackup
      spec: {schedule: "15 3 1 1 *", destination: {volume: {claimName: snapshots}}}
    # A client-side apply leaves this annotation, which shows the blank field.
    - kind: TalosStorage
      metadata:
        annotations:
          kubectl.kubernetes.io/last-applied-configuration: >-
            {"spec":{"clusterRef":{"name":"${cluster}"},"target":{"role":"worker"},"volumes":[{"diskSelector":{"match":"!system_disk"},"encryption":null,"minSize":"100GiB","name":"data"}]}}
      spec:
        target: {role: worker}
        volumes: [{name: data, diskSelector: {match: '!system_disk'}, minSize: 100GiB}]

# The machines run two settings that release 0.12.0 does not know, and an empty list that it does not see. No patch has them.
undeclared:
  machines: {cp: null, worker: null}
  talos: v1.15.0
  cluster: &latest {<<: *new, talosVersion: v1.15.0}
  before:
  - {kind: TalosConfigPatch, spec: {patch: '{apiVersion: v1alpha1, kind: WorkloadResourceConfig}'}}
  steps:
  - - {kind: TalosCluster, spec: &runningLatest {<<: *running, talosVersion: v1.15.0}}
  byHand:
    "kind: ResolverConfig\n": |2
        logLevel: warn
      kind: ResolverConfig
      searchDomains: {domains: []}
    "kind: WorkloadResourceConfig\n": |
      kind: WorkloadResourceConfig
      reserved: {memory: 512Mi}

# A patch has that empty list, but the machine has never got it.
unsent:
  machines: {cp: null}
  talos: v1.15.0
  cluster: *latest
  steps:
  - - {kind: TalosCluster, spec: *runningLatest}
  - - {kind: TalosConfigPatch, spec: {patch: '{apiVersion: v1alpha1, kind: ResolverConfig, searchDomains: {domains: []}}'}}

# A setting of etcd waits for a reboot, although Talos 1.15 needs none.
etcd:
  machines: {cp: null}
  talos: v1.15.0
  cluster: *latest
  steps:
  - - {kind: TalosCluster, spec: *runningLatest}
  - - {kind: TalosConfigPatch, spec: {target: {role: controlplane}, patch: 'cluster: {etcd: {extraArgs: {election-timeout: "5000"}}}'}}

# So does the password of a registry.
password:
  machines: {cp: null}
  talos: v1.15.0
  cluster: *latest
  steps:
  - - {kind: TalosCluster, spec: *runningLatest}
  - - kind: Secret
      metadata: {name: "${cluster}-login"}
      stringData: {patch: '{apiVersion: v1alpha1, kind: RegistryAuthConfig, name: registry.internal, username: robot, password: only-for-tests}'}
    - {kind: TalosConfigPatch, spec: {secretRef: {name: "${cluster}-login"}}}

# The control plane runs the new version, one worker has installed it, and one waits.
talos:
  machines: {cp: null, worker: Reboot, worker2: null}
  calls: {cp: &upgraded [Upgrade, Reboot], worker: *upgraded, worker2: *upgraded}
  cluster: *new
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - {kind: TalosOperation, spec: {kind: talosUpgrade, talosUpgrade: {version: v1.14.3}}}

# The image may lack the overlay, so no machine has got it.
held:
  machines: {cp: null, worker: null}
  calls: {cp: *upgraded, worker: *upgraded}
  boards: true
  awaits: confirmation
  steps:
  - - {kind: TalosOperation, spec: {kind: talosUpgrade, talosUpgrade: {version: v1.14.3, image: ghcr.io/siderolabs/installer}}}

# One API server runs the new version, and the other one has only got its configuration.
kubernetes:
  machines: {cp: null, cp2: ApplyConfiguration, worker: null}
  calls:
    # kube-apiserver, kube-controller-manager, kube-scheduler, kube-proxy and the kubelet.
    cp: &components [ApplyConfiguration, ApplyConfiguration, ApplyConfiguration, ApplyConfiguration, ApplyConfiguration]
    cp2: *components
    worker: [ApplyConfiguration]
  cluster: *new
  separate: true
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - {kind: TalosOperation, spec: {kind: kubernetesUpgrade, kubernetesUpgrade: {version: v1.37.3}}}

# The new control plane has joined, and the old one is drained.
replace:
  machines: {cp: null, cp2: Reset, cp3: null}
  cluster: *new
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - kind: TalosOperation
      spec:
        kind: replaceControlPlane
        replaceControlPlane: {machine: "${cp2.uuid}", replacement: "${cp3.uuid}", confirm: "${cp2.uuid}"}

# The release takes a snapshot, and begins to restore it. The key protects nothing else.
restore:
  machines: {cp: Reset, worker: null}
  calls: {cp: [Reset, EtcdRecover, Bootstrap]}
  cluster: *new
  separate: true
  steps:
  - - {kind: TalosCluster, spec: *running}
  - - &backup
      kind: TalosEtcdBackup
      spec:
        schedule: "15 3 1 1 *"
        destination: {volume: {claimName: snapshots}}
        encryption: {recipients: [age1merzlw9qlkg85kqk0fr27h5k65r0v4rzyhvfqyckj2dp7043v9sqnjx4tk]}
  - - kind: Secret
      metadata: {name: "${cluster}-identity"}
      stringData: {identity: AGE-SECRET-KEY-12LPQQT5PUMQQPMZ0929D3Y59R0U4EECRSKEKW9A34WD237GWSUHS3HT3FH}
    - kind: TalosOperation
      spec:
        kind: etcdRestore
        etcdRestore:
          backupRef: {name: "${cluster}"}
          snapshot: "${snapshot}"
          identitySecretRef: {name: "${cluster}-identity"}
          confirm: "${cluster}"

# The Talos CA is rotated. The control plane accepts the new Kubernetes CA, and its API server has not come back yet.
rotation:
  machines: {cp: ApplyConfiguration, worker: null}
  calls:
    cp: &passes [ApplyConfiguration, ApplyConfiguration, ApplyConfiguration, ApplyConfiguration, ApplyConfiguration, ApplyConfiguration]
    worker: *passes
  cluster: *new
  separate: true
  steps:
  - - {kind: TalosCluster, spec: *running}
  - &rotate
    - {kind: Secret, metadata: {name: "${cluster}-new"}, stringData: {bundle: "${newBundle}"}}
    - {kind: TalosOperation, spec: {kind: caRotation, caRotation: {secretRef: {name: "${cluster}-new"}, talos: true, kubernetes: true}}}

# Both CAs are rotated, and a snapshot has them. The command line has begun to restore it.
rotated:
  machines: {cp: Reset, worker: null}
  calls: {cp: [Reset, EtcdRecover, Bootstrap]}
  cluster: *new
  separate: true
  offline: true
  steps:
  - - {kind: TalosCluster, spec: *running}
  - *rotate
  - - *backup

# One member has got its call, and the leader comes last.
defragment:
  machines: {cp: null, cp2: null, cp3: EtcdDefragment}
  calls: {cp: &defragmented [EtcdDefragment], cp2: *defragmented, cp3: *defragmented}
  steps:
  - - {kind: TalosOperation, spec: {kind: etcdDefragment}}

# etcd still has the member of a control plane that is gone.
dead:
  machines: {cp: null, cp2: null, cp3: null}
  dead: cp3

# Longhorn was asked to move the replica, and the wipe waits for that.
evacuation:
  machines: {cp: null, worker: Reset, worker2: null}
  cluster: {kubernetesAccess: bundle}
  separate: true
  longhorn: true
  steps:
  - - {kind: TalosOperation, spec: {kind: reset, node: {name: "${cluster}-worker", confirm: "${cluster}-worker"}}}

# Objects that change no machine. This recording also gets the Secret of the webhook.
later:
  machines: {cp: null, cp2: null}
  cluster: {cni: {provider: cilium, cilium: {version: v1.18.1}}}
  steps:
  - - {kind: TalosConfigPatch, spec: {priority: 10, target: {role: worker}, patch: 'machine: {sysctls: {vm.swappiness: "0"}}'}}
    - kind: TalosStorage
      spec:
        volumes:
        - {name: data, diskSelector: {match: '!system_disk'}, minSize: 100GiB, maxSize: 80%, grow: true, filesystem: xfs}
    - kind: TalosEtcdBackup
      spec:
        schedule: "15 3 1 1 *"
        timeZone: Europe/Berlin
        retention: {count: 14, maxAge: 720h}
        destination: {volume: {claimName: etcd-snapshots, path: later}}
    - kind: TalosAccessRequest
      spec:
        role: os:reader
        reason: look into a slow disk
        duration: 8h
        csr: |
          -----BEGIN CERTIFICATE REQUEST-----
          MIGPMEMCAQAwEDEOMAwGA1UEAwwFYWxpY2UwKjAFBgMrZXADIQBv94ROUROzCiJ5
          mqC06b64C8wSoJlF//LYeMkKXVfAXaAAMAUGAytlcANBAISmAIP9EUTw5EQ+F3+q
          U6HhbFi3GEVKQ33zFJYQ3q8T67TKK6cDWA2L60dAAeMKQMbbYwBpf6IWaliRHvO5
          nwA=
          -----END CERTIFICATE REQUEST-----
    - kind: TalosOperation
      metadata: {name: "${cluster}-talos"}
      spec: {paused: true, kind: talosUpgrade, talosUpgrade: {version: v1.14.3, maxUnavailable: 2}}
    - kind: TalosOperation
      metadata: {name: "${cluster}-kubernetes"}
      spec: {paused: true, kind: kubernetesUpgrade, kubernetesUpgrade: {version: v1.37.3}}
    - kind: TalosOperation
      metadata: {name: "${cluster}-cilium"}
      spec: {paused: true, kind: ciliumUpgrade, ciliumUpgrade: {version: v1.18.2}}
    - kind: TalosOperation
      metadata: {name: "${cluster}-restore"}
      spec:
        paused: true
        kind: etcdRestore
        etcdRestore: {backupRef: {name: "${cluster}"}, snapshot: later-20260101T021500Z, confirm: "${cluster}"}
    - kind: TalosOperation
      metadata: {name: "${cluster}-replace"}
      spec:
        paused: true
        kind: replaceControlPlane
        replaceControlPlane: {machine: "${cp.uuid}", replacement: "${cp2.uuid}", confirm: "${cp.uuid}"}
