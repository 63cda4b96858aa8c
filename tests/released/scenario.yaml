# What a release is asked to do while it is recorded. Each entry is a cluster.
#
# machines: each with the one call that the work requires. It takes the call, but does not carry it out before the controller
#           is killed. "worker" and names that begin with "cp" have an approved TalosMachine.
# cluster:  more fields of the TalosCluster. With "bootstrap", the release installs the machines.
# steps:    lists of objects, which get the cluster as their clusterRef and as their default name. A step begins when the
#           controller has nothing left to do.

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

rolling:
  machines: {cp: Reboot}
  cluster: *new
  steps:
  - - {kind: TalosCluster, spec: {<<: *running, rebootPolicy: rolling}}
  - - {kind: TalosConfigPatch, spec: {patch: 'machine: {env: {ROLLING: "yes"}}'}}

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
