apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: talosoperations.ichor.maesh.dev
spec:
  group: ichor.maesh.dev
  names:
    categories:
    - ichor
    kind: TalosOperation
    plural: talosoperations
    shortNames:
    - to
    singular: talosoperation
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.state
      name: State
      type: string
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.kind
      name: Kind
      type: string
    - jsonPath: .spec.node.name
      name: Machine
      type: string
    - jsonPath: .spec.*.version
      name: Version
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .spec.paused
      name: Paused
      priority: 1
      type: boolean
    - jsonPath: .status.failureReason
      name: Failure
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A single operation on a cluster or on one of its machines: an upgrade, a restore, a shutdown, a reboot or a reset. A cluster runs one operation at a time. Deleting an operation cancels the remaining steps, but does not undo requests that were sent."
        properties:
          spec:
            description: A single operation on a cluster or on one of its machines.
            properties:
              accept:
                description: >-
                  Failed preflight checks that you accept, so that the operation continues. Copy
                  the setting and the value of each from status.findings. Lost PVCs are confirmed
                  in spec.confirmDataLoss instead. Changing the list requires the same RBAC verb as
                  creating the operation.
                items:
                  description: A setting with the new value that Ichor may send to machines.
                  properties:
                    setting:
                      description: "Kind of a risky change: \"endpoint\", \"removeAddress\", \"sharedAddress\", \"cni\", \"kubePrism\", \"hostDNS\" (CoreDNS loses the resolver of the host), \"nameServers\" (CoreDNS loses a name server), \"diskEncryption\", \"hostname\", \"closedPort\" (stop checking that the Kubernetes API is reachable), \"closedToPods\" (a firewall blocks Ichor's Pods), \"outsideSubnets\" (etcd or kubelet subnets match no address), \"withoutVIP\", \"withoutTry\" (no try mode), \"tryAgain\" (resend a failed change), \"stage\" (save a change that needs a reboot on all machines), \"nextBoot\" (discard a staged configuration), \"untestedTalos\", \"pruned\" (all patches from Git were deleted), \"otherSettings\" (changes too many to list), or the path of a setting as \"ichor config diff\" prints it. For a failed preflight check of an operation: \"overlay\", \"removeFromImage\", \"lastHealthyNode\", \"closedBudget\" (a PodDisruptionBudget allows no eviction), \"lastReplica\", \"blockingPod\", \"cephWarning\" or \"failingController\"."
                      maxLength: 512
                      minLength: 1
                      type: string
                    value:
                      description: Value of the setting, such as https://10.5.0.3:6443 for a new endpoint.
                      maxLength: 512
                      type: string
                  required:
                  - setting
                  - value
                  type: object
                maxItems: 256
                type: array
              applyManifests:
                description: Optional for kind applyManifests. Immutable.
                properties:
                  prune:
                    description: >-
                      Objects to delete, named as in status.manifests of the TalosCluster. Each is
                      deleted only if it is still obsolete.
                    items:
                      maxLength: 640
                      minLength: 1
                      type: string
                    maxItems: 256
                    type: array
                type: object
              caRotation:
                description: Required for kind caRotation. Immutable.
                properties:
                  allowWeaker:
                    description: >-
                      Allows a new CA whose key is weaker than that of the old one, such as P-384
                      after ML-DSA (default false).
                    type: boolean
                  etcd:
                    description: >-
                      Rotates the CA of etcd (default false). Each control plane needs the document
                      EtcdCAConfig, which contract v1.15 has.
                    type: boolean
                  kubernetes:
                    description: Rotates the CA of the Kubernetes API (default false).
                    type: boolean
                  maxUnavailable:
                    description: Maximum number of workers whose kubelet restarts at the same time (default 1).
                    format: int32
                    maximum: 100.0
                    minimum: 1.0
                    type: integer
                  secretRef:
                    description: >-
                      Secret in the same namespace whose key "bundle" contains the new CAs, in the
                      format of "talosctl gen secrets". The other values in that bundle are not used.
                      Keep the Secret after the operation.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\""
                          rule: >-
                            self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?([.][a-z0-9]([a-z0-9-]*[a-z0-9])?)*$')
                    required:
                    - name
                    type: object
                  talos:
                    description: Rotates the CA of the Talos API (default false).
                    type: boolean
                required:
                - secretRef
                type: object
                x-kubernetes-validations:
                - message: set talos, kubernetes or etcd to true
                  rule: >-
                    self.?talos.orValue(false) || self.?kubernetes.orValue(false) ||
                    self.?etcd.orValue(false)
              ciliumUpgrade:
                description: Required for kind ciliumUpgrade. Immutable.
                properties:
                  version:
                    description: Target version, such as v1.18.2.
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: must be a version such as v1.18.2
                      rule: self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
                required:
                - version
                type: object
              clusterRef:
                description: Cluster of the operation. Immutable.
                properties:
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\""
                      rule: >-
                        self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?([.][a-z0-9]([a-z0-9-]*[a-z0-9])?)*$')
                required:
                - name
                type: object
              confirmDataLoss:
                description: "For an operation that wipes: the PVCs whose last copy it may destroy, as NAMESPACE/NAME, and the disks of virtual machines, as vm:NAME/DISK, or \"*\" for all. The operation waits until you have listed all such PVCs. With the entry \"unknown\", it continues even if Ichor cannot read the cluster's PVCs. Changing the list requires the RBAC verb \"wipe\"."
                items:
                  maxLength: 317
                  minLength: 1
                  type: string
                maxItems: 1024
                type: array
              etcdDefragment:
                description: Optional for kind etcdDefragment. Immutable.
                properties:
                  now:
                    description: >-
                      Starts without waiting for a maintenance window, the health checks, or a paused
                      rollout (default false).
                    type: boolean
                type: object
              etcdRestore:
                description: Required for kind etcdRestore. Immutable.
                properties:
                  backupRef:
                    description: TalosEtcdBackup whose destination contains the snapshot.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\""
                          rule: >-
                            self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?([.][a-z0-9]([a-z0-9-]*[a-z0-9])?)*$')
                    required:
                    - name
                    type: object
                  confirm:
                    description: Name of the cluster, to confirm that its etcd data is replaced.
                    maxLength: 63
                    minLength: 1
                    type: string
                  identitySecretRef:
                    description: >-
                      Secret in the same namespace whose key "identity" contains the age identity to
                      decrypt the snapshot.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: "must be an object name: at most 253 lower-case letters, digits, \"-\" and \".\""
                          rule: >-
                            self.matches('^[a-z0-9]([a-z0-9-]*[a-z0-9])?([.][a-z0-9]([a-z0-9-]*[a-z0-9])?)*$')
                    required:
                    - name
                    type: object
                  snapshot:
                    description: Name of the snapshot, as in status.snapshots of the TalosEtcdBackup.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - backupRef
                - confirm
                - snapshot
                type: object
              ignoreMaintenanceWindows:
                description: >-
                  Lets a rollout run outside the maintenance windows of its cluster (default
                  false). The rollout still waits for the health checks, and for other disruptive work
                  on the cluster. Setting this field requires the RBAC verb "update" on the
                  TalosCluster.
                type: boolean
              kind:
                description: >-
                  What the operation does. The kinds reset, remove and powerOff act on the
                  machine in spec.node. A reboot acts on that machine, or on those in spec.rollingReboot.
                  The kinds talosUpgrade, kubernetesUpgrade, ciliumUpgrade, applyManifests,
                  etcdRestore, etcdDefragment, caRotation, replaceControlPlane and shutdown act on the
                  cluster. Immutable.
                enum:
                - talosUpgrade
                - kubernetesUpgrade
                - ciliumUpgrade
                - etcdRestore
                - replaceControlPlane
                - shutdown
                - reboot
                - reset
                - remove
                - powerOff
                - applyManifests
                - etcdDefragment
                - caRotation
                type: string
              kubernetesUpgrade:
                description: Required for kind kubernetesUpgrade. Immutable.
                properties:
                  maxUnavailable:
                    description: >-
                      Maximum number of workers whose kubelet is upgraded at the same time (default
                      1).
                    format: int32
                    maximum: 100.0
                    minimum: 1.0
                    type: integer
                  version:
                    description: Target version, such as v1.36.1.
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: must be a version such as v1.36.1
                      rule: self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
                required:
                - version
                type: object
              node:
                description: >-
                  Machine of the operation, required for kinds reboot, reset, remove and
                  powerOff. Immutable.
                properties:
                  confirm:
                    description: "For reset and remove: name of the machine, to confirm that it is wiped or removed. It must equal spec.node.name or spec.node.machine."
                    maxLength: 253
                    minLength: 1
                    type: string
                  confirmClusterName:
                    description: Name of the cluster, to confirm spec.node.force.
                    maxLength: 63
                    minLength: 1
                    type: string
                  force:
                    description: "For reset and remove: continue even if etcd would lose quorum or the last control plane is removed. Requires confirmClusterName."
                    type: boolean
                  machine:
                    description: Name of the TalosMachine. The admission webhook fills it in from spec.node.name.
                    maxLength: 36
                    type: string
                    x-kubernetes-validations:
                    - message: "must be the name of a TalosMachine: its lower-case UUID, as shown by \"kubectl get talosmachines\""
                      rule: self.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$')
                  name:
                    description: >-
                      Machine, by the name of its TalosMachine, its hostname, or the name or address
                      of its Kubernetes Node.
                    maxLength: 253
                    minLength: 1
                    type: string
                  noDrain:
                    description: "For reboot and powerOff: stops the machine without evicting its Pods first, for example while the Kubernetes API is down."
                    type: boolean
                  powerCycle:
                    description: "For reboot: reboots through the firmware instead of with kexec (default false)."
                    type: boolean
                  unreachable:
                    description: "For remove: removes a machine that is gone, without wiping it. Power it off first: Kubernetes starts its Pods elsewhere, and its disk still contains the keys of the cluster. Refused while the machine responds, its Node is ready, or its etcd member is healthy."
                    type: boolean
                required:
                - name
                type: object
              paused:
                description: >-
                  Pauses the operation before it next asks a machine to act, for example to
                  install or reboot. Set it to false to continue. A failed step runs again only with the
                  annotation ichor.maesh.dev/retry=true.
                type: boolean
              replaceControlPlane:
                description: Required for kind replaceControlPlane. Immutable.
                properties:
                  confirm:
                    description: Name of the machine to remove, to confirm that it is wiped.
                    maxLength: 253
                    minLength: 1
                    type: string
                  machine:
                    description: Name of the TalosMachine to remove.
                    maxLength: 36
                    type: string
                    x-kubernetes-validations:
                    - message: "must be the name of a TalosMachine: its lower-case UUID, as shown by \"kubectl get talosmachines\""
                      rule: self.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$')
                  replacement:
                    description: >-
                      Name of the new TalosMachine. The machine must be approved as a control plane
                      of this cluster. It may join even if the cluster already has its maximum number of
                      control planes.
                    maxLength: 36
                    type: string
                    x-kubernetes-validations:
                    - message: "must be the name of a TalosMachine: its lower-case UUID, as shown by \"kubectl get talosmachines\""
                      rule: self.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$')
                  unreachable:
                    description: >-
                      Replaces a machine that is gone. Ichor first removes its etcd member, and does
                      not wipe it. Power the machine off before you start. Refused while the machine
                      responds, its Node is ready, or its etcd member is healthy.
                    type: boolean
                required:
                - confirm
                - machine
                - replacement
                type: object
                x-kubernetes-validations:
                - message: replacement must be another machine
                  rule: self.machine != self.replacement
                - message: confirm must equal machine, the name of its TalosMachine, to confirm the wipe
                  rule: self.confirm == self.machine
              rollingReboot:
                description: "For kind reboot, instead of node: reboots many machines. Immutable."
                properties:
                  maxUnavailable:
                    description: Maximum number of workers that are rebooted at the same time (default 1).
                    format: int32
                    maximum: 100.0
                    minimum: 1.0
                    type: integer
                  noDrain:
                    description: >-
                      Reboots without evicting Pods first, for example while the Kubernetes API is
                      down (default false).
                    type: boolean
                  onlyRequired:
                    description: Reboots only the machines whose new configuration requires it (default false).
                    type: boolean
                  powerCycle:
                    description: Reboots through the firmware instead of with kexec (default false).
                    type: boolean
                  target:
                    description: Machines to reboot (default all approved machines of the cluster).
                    properties:
                      machines:
                        description: Names of the TalosMachines (lower-case UUIDs).
                        items:
                          maxLength: 36
                          type: string
                        maxItems: 256
                        type: array
                        x-kubernetes-list-type: set
                        x-kubernetes-validations:
                        - message: "must be names of TalosMachines: lower-case UUIDs, as shown by \"kubectl get talosmachines\""
                          rule: self.all(name, name.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$'))
                      role:
                        description: "Role of the machines: controlplane or worker."
                        enum:
                        - controlplane
                        - worker
                        type: string
                      selector:
                        description: >-
                          Selects machines whose TalosMachine carries these labels (metadata.labels, not
                          spec.labels).
                        properties:
                          matchExpressions:
                            description: Requirements on labels.
                            items:
                              description: Requirement for one label.
                              properties:
                                key:
                                  description: Key of the label.
                                  maxLength: 317
                                  minLength: 1
                                  type: string
                                operator:
                                  description: "Operator: In, NotIn, Exists or DoesNotExist."
                                  enum:
                                  - In
                                  - NotIn
                                  - Exists
                                  - DoesNotExist
                                  type: string
                                values:
                                  description: Values for In and NotIn.
                                  items:
                                    maxLength: 63
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: set
                              required:
                              - key
                              - operator
                              type: object
                              x-kubernetes-validations:
                              - message: In and NotIn require values; Exists and DoesNotExist may not have any
                                rule: >-
                                  (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) >
                                  0)
                            maxItems: 32
                            type: array
                          matchLabels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Required labels with their values.
                            maxProperties: 32
                            type: object
                            x-kubernetes-validations:
                            - message: the key of a label may have at most 317 characters
                              rule: self.all(key, size(key) <= 317)
                        type: object
                    type: object
                type: object
              shutdown:
                description: "Optional for kind shutdown: a deadline. Immutable."
                properties:
                  within:
                    description: >-
                      Time limit for asking every machine to stop, counted from the creation of the
                      operation, such as 3m. The control planes are asked to stop when half of the time
                      has passed, at the latest. After the limit, Ichor asks no more machines to stop.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration from 30s to 15m in days, hours, minutes and seconds, such as
                        3m
                      rule: "self.matches('^(([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?|[0-9]{1,6}[.][0-9]{1,2}h|[0-9]{1,6}[.][0-9]m)$') && self != '' && [(self.contains('d') ? int(self.substring(0, self.indexOf('d'))) * 86400 : 0) + (self.endsWith('d') ? 0 : duration(self.substring(self.indexOf('d') + 1)).getSeconds())].all(s, s >= duration('30s').getSeconds() && s <= duration('15m').getSeconds())"
                required:
                - within
                type: object
              talosUpgrade:
                description: Required for kind talosUpgrade. Immutable.
                properties:
                  downgrade:
                    description: >-
                      Lets machines go back one minor release (default false). Requires the RBAC verb
                      "update" on the TalosCluster.
                    type: boolean
                  image:
                    description: >-
                      Installer image. Without a tag, the version is used as the tag. The default is
                      the image or schematic of each TalosMachine, else that of the cluster. If that
                      default lacks something that a machine has, such as an extension, the machine keeps
                      its current schematic, unless you have edited the default. Setting this field
                      requires the RBAC verb "update" on the TalosCluster.
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be an image reference without https://, such as
                        factory.talos.dev/metal-installer/376567988ad370138ad8b2698212367b8edcb69b5fd68c80be1f2ec7d603b4ba:v1.14.3
                      rule: >-
                        self.matches('^[A-Za-z0-9\\[][A-Za-z0-9._:/@+\\[\\]-]*$') &&
                        !self.contains('://')
                  maxUnavailable:
                    description: Maximum number of workers that are upgraded at the same time (default 1).
                    format: int32
                    maximum: 100.0
                    minimum: 1.0
                    type: integer
                  noDrain:
                    description: Upgrades the machines without evicting their Pods first.
                    type: boolean
                  powerCycle:
                    description: Reboots through the firmware instead of with kexec (default false).
                    type: boolean
                  target:
                    description: Machines to upgrade (default all approved machines of the cluster).
                    properties:
                      machines:
                        description: Names of the TalosMachines (lower-case UUIDs).
                        items:
                          maxLength: 36
                          type: string
                        maxItems: 256
                        type: array
                        x-kubernetes-list-type: set
                        x-kubernetes-validations:
                        - message: "must be names of TalosMachines: lower-case UUIDs, as shown by \"kubectl get talosmachines\""
                          rule: self.all(name, name.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$'))
                      role:
                        description: "Role of the machines: controlplane or worker."
                        enum:
                        - controlplane
                        - worker
                        type: string
                      selector:
                        description: >-
                          Selects machines whose TalosMachine carries these labels (metadata.labels, not
                          spec.labels).
                        properties:
                          matchExpressions:
                            description: Requirements on labels.
                            items:
                              description: Requirement for one label.
                              properties:
                                key:
                                  description: Key of the label.
                                  maxLength: 317
                                  minLength: 1
                                  type: string
                                operator:
                                  description: "Operator: In, NotIn, Exists or DoesNotExist."
                                  enum:
                                  - In
                                  - NotIn
                                  - Exists
                                  - DoesNotExist
                                  type: string
                                values:
                                  description: Values for In and NotIn.
                                  items:
                                    maxLength: 63
                                    type: string
                                  maxItems: 64
                                  type: array
                                  x-kubernetes-list-type: set
                              required:
                              - key
                              - operator
                              type: object
                              x-kubernetes-validations:
                              - message: In and NotIn require values; Exists and DoesNotExist may not have any
                                rule: >-
                                  (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) >
                                  0)
                            maxItems: 32
                            type: array
                          matchLabels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Required labels with their values.
                            maxProperties: 32
                            type: object
                            x-kubernetes-validations:
                            - message: the key of a label may have at most 317 characters
                              rule: self.all(key, size(key) <= 317)
                        type: object
                    type: object
                  version:
                    description: Target version, such as v1.14.3.
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: must be a version such as v1.14.3
                      rule: self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
                required:
                - version
                type: object
            required:
            - clusterRef
            - kind
            type: object
            x-kubernetes-validations:
            - fieldPath: .clusterRef
              message: clusterRef cannot change after creation; create another TalosOperation
              rule: self.clusterRef == oldSelf.clusterRef
            - fieldPath: .kind
              message: kind cannot change after creation; create another TalosOperation
              rule: self.kind == oldSelf.kind
            - message: >-
                talosUpgrade is required for kind talosUpgrade, and may not be set for other
                kinds
              rule: (self.kind == 'talosUpgrade') == has(self.talosUpgrade)
            - message: >-
                kubernetesUpgrade is required for kind kubernetesUpgrade, and may not be set
                for other kinds
              rule: (self.kind == 'kubernetesUpgrade') == has(self.kubernetesUpgrade)
            - message: >-
                ciliumUpgrade is required for kind ciliumUpgrade, and may not be set for other
                kinds
              rule: (self.kind == 'ciliumUpgrade') == has(self.ciliumUpgrade)
            - message: etcdRestore is required for kind etcdRestore, and may not be set for other kinds
              rule: (self.kind == 'etcdRestore') == has(self.etcdRestore)
            - message: >-
                replaceControlPlane is required for kind replaceControlPlane, and may not be
                set for other kinds
              rule: (self.kind == 'replaceControlPlane') == has(self.replaceControlPlane)
            - message: >-
                node is required for kinds reboot, reset, remove and powerOff, and may not be
                set for other kinds
              rule: >-
                has(self.rollingReboot) || (self.kind in ['reboot', 'reset', 'remove',
                'powerOff']) == has(self.node)
            - message: rollingReboot is only for kind reboot, instead of node; remove one of them
              rule: "!has(self.rollingReboot) || (self.kind == 'reboot' && !has(self.node))"
            - fieldPath: .rollingReboot
              message: >-
                rollingReboot cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.rollingReboot) == has(oldSelf.rollingReboot) &&
                (!has(self.rollingReboot) || self.rollingReboot == oldSelf.rollingReboot)
            - message: applyManifests is only for kind applyManifests; remove it
              rule: "!has(self.applyManifests) || self.kind == 'applyManifests'"
            - fieldPath: .applyManifests
              message: >-
                applyManifests cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.applyManifests) == has(oldSelf.applyManifests) &&
                (!has(self.applyManifests) || self.applyManifests == oldSelf.applyManifests)
            - message: etcdDefragment is only for kind etcdDefragment; remove it
              rule: "!has(self.etcdDefragment) || self.kind == 'etcdDefragment'"
            - fieldPath: .etcdDefragment
              message: >-
                etcdDefragment cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.etcdDefragment) == has(oldSelf.etcdDefragment) &&
                (!has(self.etcdDefragment) || self.etcdDefragment == oldSelf.etcdDefragment)
            - message: shutdown is only for kind shutdown; remove it
              rule: "!has(self.shutdown) || self.kind == 'shutdown'"
            - fieldPath: .shutdown
              message: >-
                shutdown cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.shutdown) == has(oldSelf.shutdown) && (!has(self.shutdown) ||
                self.shutdown == oldSelf.shutdown)
            - message: caRotation is required for kind caRotation, and may not be set for other kinds
              rule: (self.kind == 'caRotation') == has(self.caRotation)
            - fieldPath: .caRotation
              message: >-
                caRotation cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.caRotation) == has(oldSelf.caRotation) && (!has(self.caRotation) ||
                self.caRotation == oldSelf.caRotation)
            - message: node.noDrain is only for reboot and powerOff; remove the field
              rule: "!has(self.node) || !has(self.node.noDrain) || self.kind in ['reboot', 'powerOff']"
            - message: node.powerCycle is only for reboot; remove the field
              rule: "!has(self.node) || !has(self.node.powerCycle) || self.kind == 'reboot'"
            - fieldPath: .talosUpgrade
              message: >-
                talosUpgrade cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.talosUpgrade) == has(oldSelf.talosUpgrade) && (!has(self.talosUpgrade)
                || self.talosUpgrade == oldSelf.talosUpgrade)
            - fieldPath: .kubernetesUpgrade
              message: >-
                kubernetesUpgrade cannot be set, cleared or changed after creation; create
                another TalosOperation
              rule: >-
                has(self.kubernetesUpgrade) == has(oldSelf.kubernetesUpgrade) &&
                (!has(self.kubernetesUpgrade) || self.kubernetesUpgrade == oldSelf.kubernetesUpgrade)
            - fieldPath: .ciliumUpgrade
              message: >-
                ciliumUpgrade cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.ciliumUpgrade) == has(oldSelf.ciliumUpgrade) &&
                (!has(self.ciliumUpgrade) || self.ciliumUpgrade == oldSelf.ciliumUpgrade)
            - fieldPath: .etcdRestore
              message: >-
                etcdRestore cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.etcdRestore) == has(oldSelf.etcdRestore) && (!has(self.etcdRestore) ||
                self.etcdRestore == oldSelf.etcdRestore)
            - fieldPath: .replaceControlPlane
              message: >-
                replaceControlPlane cannot be set, cleared or changed after creation; create
                another TalosOperation
              rule: >-
                has(self.replaceControlPlane) == has(oldSelf.replaceControlPlane) &&
                (!has(self.replaceControlPlane) || self.replaceControlPlane == oldSelf.replaceControlPlane)
            - fieldPath: .node
              message: >-
                node cannot be set, cleared or changed after creation; create another
                TalosOperation
              rule: >-
                has(self.node) == has(oldSelf.node) && (!has(self.node) || self.node ==
                oldSelf.node)
            - message: >-
                etcdRestore.confirm must be the name of the cluster, to confirm that its etcd
                data is replaced
              rule: "!has(self.etcdRestore) || self.etcdRestore.confirm == self.clusterRef.name"
            - message: "reset and remove require node.confirm: the name of the machine, as in node.name or node.machine"
              rule: "!has(self.node) || !(self.kind in ['reset', 'remove']) || (has(self.node.confirm) && (self.node.confirm == self.node.name || (has(self.node.machine) && self.node.confirm == self.node.machine)))"
            - message: confirm, force and confirmClusterName are only for reset and remove; remove them
              rule: "!has(self.node) || self.kind in ['reset', 'remove'] || !(has(self.node.confirm) || has(self.node.force) || has(self.node.confirmClusterName))"
            - message: node.unreachable is only for remove; remove the field
              rule: "!has(self.node) || !has(self.node.unreachable) || self.kind == 'remove'"
            - message: "node.force requires node.confirmClusterName: the name of the cluster"
              rule: "!has(self.node) || !has(self.node.force) || !self.node.force || (has(self.node.confirmClusterName) && self.node.confirmClusterName == self.clusterRef.name)"
          status:
            description: Observed state of an operation.
            properties:
              completedAt:
                description: Completion time.
                format: date-time
                type: string
              conditions:
                description: "Conditions: \"Complete\", \"Failed\" (a step has failed), \"Waiting\" (its reason says for what), \"Reconciling\" (in progress), \"Stalled\" (needs a person) and, for kind shutdown, \"Shutdown\" (other disruptive operations must wait)."
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              endedEarly:
                description: Why a completed operation has left work undone.
                enum:
                - Withdrawn
                - ShutdownIncomplete
                type: string
              expectedMachines:
                description: >-
                  Number of machines that a rollout expects, if status.machines has more or
                  fewer. For example, rebootPolicy lists only those that may reboot now.
                format: int32
                type: integer
              failureReason:
                description: >-
                  Reason why a step of the operation, such as a drain, failed. While it is set,
                  the annotation ichor.maesh.dev/retry=true runs the step again.
                maxLength: 2048
                type: string
              findings:
                description: >-
                  Failed preflight checks that hold the operation before its next machine, until
                  their cause is gone or spec.accept lists them.
                items:
                  description: A finding of the preflight that holds an operation.
                  properties:
                    message:
                      description: What would happen if the operation continued, and how to prevent it.
                      maxLength: 1024
                      type: string
                    setting:
                      description: >-
                        Kind of this failed check. To continue despite it, add an entry with this
                        setting and value to spec.accept of the operation.
                      maxLength: 512
                      type: string
                    value:
                      description: >-
                        What this failed check is about, such as a machine or a Pod. Copy it into the
                        entry in spec.accept.
                      maxLength: 512
                      type: string
                  required:
                  - message
                  - setting
                  - value
                  type: object
                maxItems: 256
                type: array
              format:
                description: >-
                  Format of this status, which is 1. Ichor migrates a status without this field
                  when it reads it.
                format: int32
                type: integer
              fromVersion:
                description: "For an upgrade: version before the operation. If the machines ran several, the newest."
                maxLength: 64
                type: string
              knownStorageProblems:
                description: >-
                  Problems that Longhorn or Rook had before the rollout. It waits only for new or
                  worse problems.
                items:
                  description: A problem of Longhorn or Rook.
                  properties:
                    count:
                      description: Number of affected parts, if known.
                      format: int64
                      type: integer
                    object:
                      description: KIND NAMESPACE/NAME.
                      maxLength: 512
                      type: string
                    reason:
                      description: The problem, such as NotHealthy or Ceph's OSD_DOWN.
                      maxLength: 512
                      type: string
                  required:
                  - object
                  - reason
                  type: object
                maxItems: 1024
                type: array
              lastRetry:
                description: Time when a person last requested a retry of a failed step.
                format: date-time
                type: string
              machines:
                description: >-
                  Machines of the operation or of its current stage, in the order in which they
                  are processed.
                items:
                  description: >-
                    Progress of one machine in an operation. The records are those of the last
                    attempt.
                  properties:
                    acceptedAt:
                      description: >-
                        Time when Talos accepted Ichor's last call to the machine, such as Reboot or
                        Reset. Absent if no response was received.
                      format: date-time
                      type: string
                    attempt:
                      description: >-
                        Number of the operation's current attempt on this machine, starting at 1. It
                        increases only when a person retries or resumes the operation.
                      format: int32
                      minimum: 1.0
                      type: integer
                    batch:
                      description: "In a rollout: number of the machine's batch, starting at 1. The machines of a batch are processed at the same time."
                      format: int32
                      type: integer
                    bootID:
                      description: >-
                        Boot ID of the machine just before Ichor asked it to act, for example to reboot
                        or reset. If the machine later reports a different ID, there has been another
                        boot since then. Absent if the machine did not respond.
                      maxLength: 64
                      type: string
                    change:
                      description: >-
                        ID of the pending configuration change that the reboot is to activate, as in
                        status.reboot.change of its TalosMachine.
                      maxLength: 64
                      type: string
                    completedAt:
                      description: Completion time.
                      format: date-time
                      type: string
                    cordoned:
                      description: Whether Ichor cordoned the Kubernetes Node and will uncordon it.
                      type: boolean
                    deliveryRequest:
                      description: >-
                        Request to stage the machine's pending change, just before its reboot.
                        status.delivery of the TalosMachine has the response.
                      properties:
                        id:
                          description: ID, which no other request has.
                          maxLength: 128
                          type: string
                        since:
                          description: Time of the request.
                          format: date-time
                          type: string
                      required:
                      - id
                      - since
                      type: object
                    etcdMemberID:
                      description: ID of the etcd member that is removed with the machine, as lower-case hex.
                      maxLength: 32
                      type: string
                    failed:
                      description: "In a rollout: whether a step, such as a drain, failed on this machine. The operation pauses when the other machines of the batch are done."
                      type: boolean
                    healthySince:
                      description: "For a reboot that activates a configuration change: time since which the rebooted machine has been healthy. It must stay healthy for a while before others follow."
                      format: date-time
                      type: string
                    hostname:
                      description: Hostname of the machine.
                      maxLength: 253
                      type: string
                    ignoredOnResume:
                      description: >-
                        Problem that has stopped the operation, and that a resume ignores. With
                        UnmovedReplicas, a wipe abandons Longhorn's replicas.
                      enum:
                      - UnmovedReplicas
                      - RemovedAPIs
                      - MissingKernelArguments
                      - PodsNotRestarted
                      - ShutdownNotSent
                      type: string
                    image:
                      description: "In an upgrade: image that the machine gets."
                      maxLength: 640
                      type: string
                    kernelArguments:
                      description: "In an upgrade: kernel arguments of the new image, which the machine must have after its reboot."
                      items:
                        maxLength: 256
                        type: string
                      maxItems: 64
                      type: array
                    message:
                      description: What the machine is waiting for, why it is held or why it failed.
                      maxLength: 1024
                      type: string
                    name:
                      description: Name of the TalosMachine.
                      maxLength: 253
                      minLength: 1
                      type: string
                    nodeIdentity:
                      description: >-
                        Talos's node identity of the machine before a wipe. Talos stores this identity
                        on the STATE partition, so a new identity shows that the machine was wiped.
                      maxLength: 128
                      type: string
                    offOnPurpose:
                      description: "After a power-off: whether rollouts may skip the machine."
                      type: boolean
                    phase:
                      default: Pending
                      description: "Progress on this machine. Pending: not started. InProgress: being worked on, or a step has failed. Stopped: powered off, or unreachable in a shutdown. Held: skipped, for example because of its spec.upgradeHold. Completed: done."
                      enum:
                      - Pending
                      - InProgress
                      - Stopped
                      - Held
                      - Completed
                      type: string
                    recordedAt:
                      description: >-
                        Time when Ichor was about to call the Talos method in the field
                        "recordedRequest". Ichor saves this time first, so that it never sends that call twice.
                      format: date-time
                      type: string
                    recordedRequest:
                      description: >-
                        Method of the Talos API that Ichor last called or was about to call, such as
                        Reset or Reboot. If Ichor must call several methods in a row, it continues after
                        this one.
                      maxLength: 64
                      type: string
                    refusals:
                      description: >-
                        Number of Talos API calls, such as Reboot, that the machine refused or that
                        Ichor could not send. A retry by a person clears it.
                      format: int32
                      minimum: 1.0
                      type: integer
                    returnedUnhealthy:
                      description: Whether the machine was unhealthy after its reboot, or could not be uncordoned.
                      type: boolean
                    skippedChange:
                      description: Why the machine was rebooted without its pending change.
                      maxLength: 1024
                      type: string
                    startedAt:
                      description: Start time.
                      format: date-time
                      type: string
                    step:
                      description: What the operation is doing with the machine, such as draining or rebooting.
                      maxLength: 64
                      type: string
                    stoppedAt:
                      description: Time when the machine stopped responding, for example in a reboot or shutdown.
                      format: date-time
                      type: string
                    volumes:
                      description: Effect of wiping the machine on the cluster's volumes.
                      properties:
                        evacuates:
                          description: Whether Ichor asks Longhorn to move its replicas off the machine before a wipe.
                          type: boolean
                        hasLastReplica:
                          description: >-
                            Whether the last replica of a volume of Longhorn stays on the machine. If so,
                            the drain skips Longhorn's instance manager Pod, whose PodDisruptionBudget allows
                            no eviction.
                          type: boolean
                        lost:
                          description: >-
                            PVCs whose last copy the wipe will or may destroy, as NAMESPACE/NAME. The entry
                            is "*" if there are too many, and "unknown" if Ichor cannot read the PVCs. The
                            operation waits until spec.confirmDataLoss has these entries.
                          items:
                            maxLength: 317
                            type: string
                          maxItems: 1024
                          type: array
                        uncertain:
                          description: >-
                            PVCs in the list "lost" for which Ichor cannot determine whether the wipe
                            destroys their data.
                          items:
                            maxLength: 317
                            type: string
                          maxItems: 1024
                          type: array
                        unknown:
                          description: >-
                            True if Ichor does not know which PVCs would be lost, because Kubernetes did
                            not respond.
                          type: boolean
                        wasSchedulable:
                          description: >-
                            Whether Longhorn was allowed to schedule replicas on the machine before Ichor
                            asked it to move them. Ichor restores this setting if it calls off the move.
                          type: boolean
                      type: object
                    waitedForEtcd:
                      description: >-
                        Whether rebootPolicy reboots this control plane last, because etcd could not
                        spare it.
                      type: boolean
                    warned:
                      description: Replaced by ignoredOnResume, offOnPurpose and waitedForEtcd.
                      type: boolean
                    wasHealthy:
                      description: >-
                        Whether the machine was healthy at some time since the operation began to work
                        on it. If so, the operation waits after a reboot or a change until the machine is
                        healthy again.
                      type: boolean
                  required:
                  - name
                  type: object
                maxItems: 2048
                type: array
                x-kubernetes-list-type: atomic
              missedWindow:
                description: >-
                  Wait that has used up the last maintenance window. Ichor removes this field
                  when the operation begins its next machine.
                properties:
                  cause:
                    description: Cause of the wait, as in status.wait.cause.
                    maxLength: 64
                    type: string
                  closedAt:
                    description: Time when Ichor found the window closed.
                    format: date-time
                    type: string
                  message:
                    description: What the operation was waiting for.
                    maxLength: 1024
                    type: string
                required:
                - cause
                - closedAt
                - message
                type: object
              observedGeneration:
                description: Generation of the spec that was last processed.
                format: int64
                type: integer
              phase:
                default: Pending
                description: "Pending: not started. InProgress: running. Paused: a step has failed (see status.failureReason), spec.paused is true, or the operation waits, for example for a maintenance window. ShutDown: the cluster was asked to shut down, and the operation completes when all its machines run again. Completed: ended."
                enum:
                - Pending
                - InProgress
                - Paused
                - ShutDown
                - Completed
                type: string
              rebootOrder:
                description: "In a rolling reboot: which machine boots a pending change first."
                enum:
                - WorkerFirst
                - ControlPlaneFirst
                type: string
              replacedHostname:
                description: "For replaceControlPlane: hostname of the old machine."
                maxLength: 253
                type: string
              snapshot:
                description: >-
                  Name of the etcd snapshot that was taken before the upgrade, defragmentation or
                  CA rotation.
                maxLength: 253
                type: string
              stage:
                description: >-
                  Current stage of an operation that has several, such as kube-apiserver in a
                  Kubernetes upgrade.
                maxLength: 64
                type: string
              startedAt:
                description: Start time. Absent while the operation waits for its first step.
                format: date-time
                type: string
              state:
                description: >-
                  State in the word of ichor operation list, such as Scheduled or Failed. It is
                  more exact than the phase.
                maxLength: 32
                type: string
              storageBaseline:
                description: Replaced by knownStorageProblems.
                items:
                  maxLength: 512
                  type: string
                maxItems: 1024
                type: array
              wait:
                description: What the operation waits for.
                properties:
                  cause:
                    description: The reason again, or a more exact one, such as MachinePaused.
                    maxLength: 64
                    type: string
                  needsManualAction:
                    description: Whether only a person can end the wait.
                    type: boolean
                  reason:
                    description: Reason of the condition Waiting.
                    maxLength: 64
                    type: string
                  since:
                    description: Time when the cause began.
                    format: date-time
                    type: string
                required:
                - cause
                - reason
                - since
                type: object
            type: object
        required:
        - spec
        title: TalosOperation
        type: object
        x-kubernetes-validations:
        - message: >-
            the name of an operation is required, and may have at most 63 characters,
            because Jobs and labels contain it
          rule: size(self.metadata.name) <= 63
        - fieldPath: .spec.paused
          message: an etcd restore cannot be paused after it has started
          rule: >-
            self.spec.kind != 'etcdRestore' || !has(self.status) ||
            !(has(self.status.startedAt) || self.status.phase == 'InProgress') || !has(self.spec.paused) ||
            !self.spec.paused || (has(oldSelf.spec.paused) && oldSelf.spec.paused)
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    served: true
    storage: true
    subresources:
      status: {}
