apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: talosclusters.ichor.maesh.dev
spec:
  group: ichor.maesh.dev
  names:
    categories:
    - ichor
    kind: TalosCluster
    plural: talosclusters
    shortNames:
    - tc
    singular: taloscluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .status.summary.health
      name: Health
      type: string
    - jsonPath: .status.summary.state
      name: State
      type: string
    - jsonPath: .spec.endpoint
      name: Endpoint
      type: string
    - jsonPath: .spec.talosVersion
      name: Talos
      type: string
    - jsonPath: .spec.kubernetesVersion
      name: Kubernetes
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .spec.paused
      name: Paused
      priority: 1
      type: boolean
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.healthyMachines
      name: Healthy
      type: string
    - jsonPath: .status.runningTalos
      name: Running-Talos
      type: string
    - jsonPath: .status.runningKubernetes
      name: Running-Kubernetes
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: A Talos cluster that Ichor manages, with its endpoint, versions and secrets.
        properties:
          spec:
            description: A Talos cluster that Ichor manages.
            properties:
              accept:
                description: >-
                  Risky changes that a person has accepted, such as a new endpoint. Ichor holds
                  back a change that could make the cluster unreachable until it is listed here.
                  "ichor cluster accept" shows the waiting changes, and adds their entries. You can
                  also list a failed preflight check from status.findings of a TalosOperation, to
                  accept it for all operations that Ichor starts automatically. Changing the list
                  requires the RBAC verb "approve".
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
                maxItems: 1024
                type: array
                x-kubernetes-list-map-keys:
                - setting
                - value
                x-kubernetes-list-type: map
              allowSchedulingOnControlPlanes:
                description: Whether workloads may run on control planes.
                type: boolean
              bootstrap:
                description: "Whether Ichor creates this cluster: it configures approved machines and bootstraps etcd. Set it only for a cluster that does not exist yet. Cannot be changed."
                type: boolean
              certSANs:
                description: Additional names and addresses in the certificate of the Kubernetes API.
                items:
                  maxLength: 253
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: set
                x-kubernetes-validations:
                - message: must be DNS names or IP addresses, such as api.prod.example.com
                  rule: >-
                    self.all(san, isIP(san) ||
                    san.matches('^([*][.])?[A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?([.][A-Za-z0-9]([A-Za-z0-9-]*[A-Za-z0-9])?)*$'))
              cni:
                description: Pod network, and migration of a running cluster to Cilium.
                properties:
                  cilium:
                    description: Settings of Cilium, required if the provider is cilium.
                    properties:
                      chart:
                        description: "Location of the chart: the URL of a Helm repository (default: https://helm.cilium.io), or a reference such as oci://registry.example.com/charts/cilium."
                        maxLength: 512
                        minLength: 1
                        type: string
                      helmImage:
                        description: "Image with Helm 4 for the Job that applies the chart (default: docker.io/alpine/helm:4.3.0, pinned by its digest)."
                        maxLength: 512
                        minLength: 1
                        type: string
                      values:
                        description: >-
                          Values of Cilium's Helm chart as YAML, in addition to the values that Ichor
                          sets for Talos. After the installation, a change takes effect only through a
                          TalosOperation of kind ciliumUpgrade.
                        maxLength: 65536
                        minLength: 1
                        type: string
                      version:
                        description: >-
                          Cilium version to install, such as v1.18.2. After the installation, a change
                          takes effect only through a TalosOperation of kind ciliumUpgrade.
                        maxLength: 64
                        type: string
                        x-kubernetes-validations:
                        - message: must be a version such as v1.18.2
                          rule: self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
                    type: object
                  handover:
                    description: "Whether Ichor takes over an existing Cilium installation, keeping its version and settings: disabled (default), manual (only shows what Ichor would do) or automatic. A handover does not replace Flannel."
                    enum:
                    - disabled
                    - manual
                    - automatic
                    type: string
                  provider:
                    description: "Provider of the pod network: flannel (default, installed by Talos), cilium (installed by Ichor, unless the cluster has a pod network) or none (not managed)."
                    enum:
                    - flannel
                    - cilium
                    - none
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    handover moves a cluster to Cilium; set provider to cilium, or handover to
                    disabled
                  rule: "!has(self.handover) || self.handover == 'disabled' || (has(self.provider) && self.provider == 'cilium')"
                - message: "provider cilium requires cilium.version: the version to install, such as v1.18.2"
                  rule: "!has(self.provider) || self.provider != 'cilium' || (has(self.cilium) && has(self.cilium.version))"
              contractPatches:
                description: >-
                  Number of TalosConfigPatches whose spec.contract is the versionContract.
                  Machines keep their older contract until that many exist, so that no machine gets only
                  some of the rewritten patches. Set by ichor config migrate.
                format: int32
                minimum: 0.0
                type: integer
              controlPlane:
                description: Limits of the control plane.
                properties:
                  etcdPartitionSize:
                    description: >-
                      Size of a separate partition for etcd, such as 10GiB, so that a restore of etcd
                      wipes no other data. The partition needs versionContract v1.14, and only control
                      planes that are installed afterwards get it. Talos refuses to remove the
                      partition from their configuration.
                    maxLength: 16
                    pattern: ^[1-9][0-9]*(Mi|Gi)B?$
                    type: string
                  max:
                    description: Maximum number of control planes (default 3).
                    format: int32
                    maximum: 9.0
                    minimum: 1.0
                    type: integer
                type: object
              defragmentPolicy:
                description: "Defragmentation of etcd: \"manual\" (default, started by a user) or \"automatic\" (started by Ichor inside a maintenance window, at most once a day, if the unused space is at least half of the database and at least 1/16 of its quota)."
                enum:
                - manual
                - automatic
                type: string
              discovery:
                description: Discovery of new machines.
                properties:
                  addresses:
                    description: Addresses to probe.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 1024
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: must be IP addresses such as 10.5.0.7
                      rule: self.all(a, isIP(a))
                  cidrs:
                    description: Networks to probe, in CIDR notation.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: must be networks such as 10.5.0.0/24
                      rule: self.all(c, isCIDR(c))
                  interval:
                    description: Interval between probes, such as 5m (default).
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration from 30s to 24h in days, hours, minutes and seconds, such as
                        5m
                      rule: "self.matches('^(([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?|[0-9]{1,6}[.][0-9]{1,2}h|[0-9]{1,6}[.][0-9]m)$') && self != '' && [(self.contains('d') ? int(self.substring(0, self.indexOf('d'))) * 86400 : 0) + (self.endsWith('d') ? 0 : duration(self.substring(self.indexOf('d') + 1)).getSeconds())].all(s, s >= duration('30s').getSeconds() && s <= duration('24h').getSeconds())"
                type: object
              drain:
                description: Eviction of the pods of a machine before Ichor reboots it.
                properties:
                  deleteEmptyDirData:
                    description: >-
                      Whether pods with emptyDir volumes are evicted (default false). They lose the
                      data in these volumes.
                    type: boolean
                  enabled:
                    description: >-
                      Whether a Node is drained before its machine is rebooted, upgraded or powered
                      off (default true). This also applies to automatic reboots and upgrades. A Node is
                      always drained before a wipe.
                    type: boolean
                  force:
                    description: >-
                      Whether pods without a controller are evicted (default false). Kubernetes does
                      not recreate such pods.
                    type: boolean
                  timeout:
                    description: >-
                      Time limit for the drain, such as 10m (default). If the drain takes longer, the
                      machine is not rebooted, and its conditions name the pods that remain.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration from 10s to 24h in days, hours, minutes and seconds, such as
                        10m
                      rule: "self.matches('^(([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?|[0-9]{1,6}[.][0-9]{1,2}h|[0-9]{1,6}[.][0-9]m)$') && self != '' && [(self.contains('d') ? int(self.substring(0, self.indexOf('d'))) * 86400 : 0) + (self.endsWith('d') ? 0 : duration(self.substring(self.indexOf('d') + 1)).getSeconds())].all(s, s >= duration('10s').getSeconds() && s <= duration('24h').getSeconds())"
                type: object
              driftPolicy:
                description: "What Ichor does if a machine's configuration differs from the configuration that the objects declare: \"correct\" (default) or \"warnOnly\". With \"correct\", Ichor applies the declared configuration. With \"warnOnly\", it only reports the difference."
                enum:
                - correct
                - warnOnly
                type: string
              endpoint:
                description: URL of the cluster's Kubernetes API, such as https://10.5.0.2:6443.
                maxLength: 512
                type: string
                x-kubernetes-validations:
                - message: must be an https URL such as https://10.5.0.2:6443
                  rule: isURL(self) && url(self).getScheme() == 'https'
              externalStorageDrivers:
                description: >-
                  Names of CSI drivers that store their data outside the cluster's machines.
                  Before a wipe, Ichor does not ask you to confirm the loss of their PVCs. You need not
                  list the usual drivers for NFS, SMB, iSCSI and clouds.
                items:
                  maxLength: 63
                  pattern: ^[a-zA-Z0-9]([-_.a-zA-Z0-9]*[a-zA-Z0-9])?$
                  type: string
                maxItems: 32
                type: array
              healthChecks:
                description: >-
                  Checks of Kubernetes objects that must pass before an upgrade or another
                  rollout starts on its next batch of machines. Ichor reads the objects through
                  spec.endpoint, with a certificate from the secrets bundle.
                items:
                  description: >-
                    Condition on objects of the managed cluster that must hold before a rollout
                    takes its next machines down.
                  properties:
                    apiVersion:
                      description: API group and version of the objects, such as ceph.rook.io/v1.
                      maxLength: 317
                      minLength: 1
                      type: string
                    expression:
                      description: >-
                        CEL expression that must be true for each object, such as
                        object.status.ceph.health == "HEALTH_OK".
                      maxLength: 512
                      minLength: 1
                      type: string
                    kind:
                      description: Kind of the objects, such as CephCluster. Secrets cannot be checked.
                      maxLength: 63
                      minLength: 1
                      type: string
                    name:
                      description: >-
                        Name of the object (default all objects of the kind). At least one must exist,
                        unless the check is optional.
                      maxLength: 253
                      minLength: 1
                      type: string
                    namespace:
                      description: Namespace of the objects (default all).
                      maxLength: 63
                      minLength: 1
                      type: string
                    optional:
                      description: >-
                        Whether the check passes if no object matches, or the cluster lacks the kind
                        (default false).
                      type: boolean
                  required:
                  - apiVersion
                  - expression
                  - kind
                  type: object
                maxItems: 16
                type: array
              imageFactory:
                description: >-
                  URL of the Image Factory that builds the schematics of the cluster and of its
                  machines (default https://factory.talos.dev).
                maxLength: 256
                type: string
                x-kubernetes-validations:
                - message: must be a URL without a path, such as https://factory.example.com
                  rule: self.matches('^https?://([A-Za-z0-9.-]+|\\[[0-9A-Fa-f:]+\\])(:[0-9]+)?/?$')
              installImage:
                description: Installer image for new machines and upgrades.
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
              kubernetesAccess:
                description: "Access of Ichor to the cluster's Kubernetes API: \"self\" (Ichor runs in this cluster) or \"bundle\" (Ichor uses the endpoint, with an administrator certificate issued from the secrets bundle)."
                enum:
                - self
                - bundle
                type: string
              kubernetesVersion:
                description: Kubernetes version of the cluster, such as v1.36.1.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: must be a version such as v1.36.1
                  rule: self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
              maintenanceWindows:
                description: >-
                  Times in which rollouts may take machines down (default always). If a window
                  closes while Ichor works on a machine, Ichor finishes that machine. Shutdowns, and
                  operations on a single machine, do not wait for a window.
                items:
                  description: Recurring time in which rollouts may take machines down.
                  properties:
                    duration:
                      description: Length of the window, such as 4h or 2d. A day has 24 hours.
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                      - message: >-
                          must be a duration from 1m to 168h in days, hours, minutes and seconds, such as
                          4h
                        rule: "self.matches('^(([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?|[0-9]{1,6}[.][0-9]{1,2}h|[0-9]{1,6}[.][0-9]m)$') && self != '' && [(self.contains('d') ? int(self.substring(0, self.indexOf('d'))) * 86400 : 0) + (self.endsWith('d') ? 0 : duration(self.substring(self.indexOf('d') + 1)).getSeconds())].all(s, s >= duration('1m').getSeconds() && s <= duration('168h').getSeconds())"
                    schedule:
                      description: Start of the window in cron format, such as "0 2 * * sat" for Saturdays at 2:00.
                      maxLength: 128
                      type: string
                    timeZone:
                      description: Time zone of the schedule, such as Europe/Berlin (default Etc/UTC).
                      maxLength: 64
                      type: string
                  required:
                  - duration
                  - schedule
                  type: object
                maxItems: 16
                type: array
              manage:
                description: >-
                  Whether Ichor configures the machines of a cluster that it did not create.
                  Ichor never bootstraps etcd in such a cluster. "ichor adopt" sets this field after it
                  has written the objects that describe the machines. Setting the field requires
                  the RBAC verb "approve", and cannot be undone.
                type: boolean
              network:
                description: Pod and service networks.
                properties:
                  dnsDomain:
                    description: DNS domain of the cluster.
                    maxLength: 253
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a name of lower-case letters, digits, dashes and dots, such as
                        cluster.local
                      rule: >-
                        self.matches('^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?([.][a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$')
                  podCIDRs:
                    description: Pod networks in CIDR notation.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 4
                    type: array
                    x-kubernetes-validations:
                    - message: must be networks such as 10.244.0.0/16
                      rule: self.all(c, isCIDR(c))
                  serviceCIDRs:
                    description: Service networks in CIDR notation.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 4
                    type: array
                    x-kubernetes-validations:
                    - message: must be networks such as 10.96.0.0/12
                      rule: self.all(c, isCIDR(c))
                type: object
              paused:
                description: "Pauses the work on the machines of the cluster (default false): Ichor starts no change on any machine, but still reports their state. Ichor finishes work that has begun, such as a reboot. A reset, removal or replacement stops if it has destroyed nothing yet. MachineReclaims are not paused."
                type: boolean
              powerCut:
                description: >-
                  Shuts the cluster down before the battery of its UPS is empty, even if the
                  cluster is paused. Setting or changing this field requires the RBAC verb "approve".
                properties:
                  ups:
                    description: "Name of the UPS and address of its NUT server, as for upsc: rack@nas.example, rack@10.5.0.9:3493 or rack@[fd00::9]."
                    maxLength: 324
                    minLength: 1
                    type: string
                  warnOnly:
                    description: >-
                      If true, Ichor does not shut the cluster down, and only reports in the
                      condition MainsPower when it would (default false).
                    type: boolean
                  within:
                    description: >-
                      Time limit for the shutdown, such as 3m. The shutdown starts when the UPS runs
                      on battery, and either reports a low battery or has less runtime left than this
                      limit plus one minute. Virtual machines add ten minutes to that, and Talos
                      containers five.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration from 30s to 15m in days, hours, minutes and seconds, such as
                        3m
                      rule: "self.matches('^(([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?|[0-9]{1,6}[.][0-9]{1,2}h|[0-9]{1,6}[.][0-9]m)$') && self != '' && [(self.contains('d') ? int(self.substring(0, self.indexOf('d'))) * 86400 : 0) + (self.endsWith('d') ? 0 : duration(self.substring(self.indexOf('d') + 1)).getSeconds())].all(s, s >= duration('30s').getSeconds() && s <= duration('15m').getSeconds())"
                required:
                - ups
                - within
                type: object
              rebootPolicy:
                description: "Reboots of machines that require one: \"manual\" (default, started by a user) or \"rolling\" (by Ichor, one at a time)."
                enum:
                - manual
                - rolling
                type: string
              schematic:
                description: >-
                  Extensions, kernel arguments and overlay of the machines, as a text in the
                  format of the Image Factory. Each machine keeps its platform and its Secure Boot
                  variant. To apply a changed schematic, machines need a Talos upgrade, which may be to
                  the version that they already run.
                maxLength: 8192
                minLength: 1
                type: string
              secretsBundleRef:
                description: >-
                  Secret in the same namespace whose key "bundle" contains the cluster's secrets
                  in the format of "talosctl gen secrets". Immutable.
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
                x-kubernetes-validations:
                - message: the secrets bundle of a cluster cannot change; create another cluster
                  rule: self == oldSelf
              talosVersion:
                description: >-
                  Talos version that the machines should run, such as v1.14.3. It does not select
                  the installer image.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: must be a version such as v1.14.3
                  rule: self.matches('^v?[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
              upgradePolicy:
                description: "Upgrades after a change of talosVersion, kubernetesVersion, a schematic or an installer image: \"manual\" (default, started by a user) or \"automatic\" (started by Ichor, which never downgrades)."
                enum:
                - manual
                - automatic
                type: string
              versionContract:
                description: "The contract: the Talos minor release whose configuration format Ichor generates, such as v1.14. It is set from talosVersion when the TalosCluster is created, and afterwards changes only when a person edits it."
                maxLength: 16
                type: string
                x-kubernetes-validations:
                - message: must be a contract such as v1.14
                  rule: self.matches('^v[0-9]+[.][0-9]+$')
              waitForStorage:
                description: >-
                  Whether rollouts that reboot machines wait after each batch until Longhorn and
                  Rook are as healthy as before the rollout (default true). A cluster that has
                  neither does not wait.
                type: boolean
            required:
            - endpoint
            - kubernetesAccess
            - kubernetesVersion
            - secretsBundleRef
            - talosVersion
            type: object
            x-kubernetes-validations:
            - fieldPath: .bootstrap
              message: bootstrap cannot change after creation; create another cluster
              rule: self.?bootstrap.orValue(false) == oldSelf.?bootstrap.orValue(false)
            - fieldPath: .manage
              message: manage cannot be switched off; to stop all changes, set paused
              rule: self.?manage.orValue(false) || !oldSelf.?manage.orValue(false)
            - fieldPath: .schematic
              message: installImage and schematic exclude each other; remove one of them
              rule: "!has(self.installImage) || !has(self.schematic)"
          status:
            description: Observed state of a cluster.
            properties:
              automaticReboot:
                description: The last rolling reboot that Ichor started because rebootPolicy is rolling.
                properties:
                  changes:
                    description: >-
                      IDs of the configuration changes that an unfinished automatic reboot is
                      activating. If you delete its TalosOperation, Ichor starts no other reboot for these
                      changes.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 64
                    type: array
                  operation:
                    description: Name of the last TalosOperation that rebootPolicy rolling started.
                    maxLength: 253
                    type: string
                  refusal:
                    description: >-
                      Error of the API server, if Ichor could not create the TalosOperation for an
                      automatic reboot.
                    maxLength: 1024
                    type: string
                type: object
              automaticUpgrades:
                description: >-
                  Versions and images that upgradePolicy automatic has already handled. Ichor
                  does not start a second upgrade to the same version and image.
                items:
                  description: A version that the upgrade policy has handled.
                  properties:
                    goal:
                      description: >-
                        Target version, such as "Kubernetes v1.36.1". For Talos, the text ends with a
                        short hash if the TalosCluster or a TalosMachine specifies an installer image, so
                        that a new image counts as a new target.
                      maxLength: 128
                      type: string
                    held:
                      description: >-
                        Machines that this automatic upgrade has skipped because of their
                        spec.upgradeHold. Ichor upgrades each of them when its upgradeHold is removed.
                      items:
                        maxLength: 253
                        type: string
                      maxItems: 64
                      type: array
                    lastJoinedAt:
                      description: >-
                        Time when the newest machine covered by this upgrade joined the cluster. A
                        machine that joins after this time gets its own upgrade.
                      format: date-time
                      type: string
                    operation:
                      description: >-
                        TalosOperation that Ichor started for this upgrade. Absent if no machine needed
                        the upgrade.
                      maxLength: 63
                      type: string
                  required:
                  - goal
                  type: object
                maxItems: 2048
                type: array
              bootstrap:
                description: >-
                  Bootstrap of etcd. Ichor saves this field before it asks Talos to bootstrap, so
                  that it never asks twice.
                properties:
                  acceptedAt:
                    description: Time when Talos agreed to bootstrap etcd. Absent if no response was received.
                    format: date-time
                    type: string
                  bootID:
                    description: Boot ID of the machine just before Ichor asked it to bootstrap etcd.
                    maxLength: 64
                    type: string
                  completedAt:
                    description: Time when etcd was first healthy.
                    format: date-time
                    type: string
                  machine:
                    description: TalosMachine that Ichor asked to bootstrap etcd.
                    maxLength: 253
                    minLength: 1
                    type: string
                  recordedAt:
                    description: Time when Ichor was about to ask Talos to bootstrap etcd.
                    format: date-time
                    type: string
                required:
                - machine
                type: object
              caExpiry:
                additionalProperties:
                  description: >-
                    Time is a wrapper around time.Time which supports correct marshaling to YAML
                    and JSON.  Wrappers are provided for many of the factory methods that the time
                    package offers.
                  format: date-time
                  type: string
                description: "Times when the CAs in the secrets bundle expire: talos, kubernetes, etcd and aggregator."
                maxProperties: 8
                type: object
              ciliumVersion:
                description: >-
                  Running version of Cilium, taken from its Helm release or its image. Set only
                  if spec.cni.provider is cilium.
                maxLength: 64
                type: string
              clusterID:
                description: Cluster ID in the secrets bundle.
                maxLength: 128
                type: string
              cniHandover:
                description: >-
                  Progress of Ichor's takeover of an existing Cilium installation
                  (spec.cni.handover).
                properties:
                  completedAt:
                    description: Completion time.
                    format: date-time
                    type: string
                  machine:
                    description: Not used.
                    maxLength: 253
                    type: string
                  message:
                    description: Not used; the condition Cilium says what Ichor's takeover of Cilium waits for.
                    maxLength: 1024
                    type: string
                  movedMachines:
                    description: Not used.
                    format: int32
                    type: integer
                  phase:
                    default: InProgress
                    description: >-
                      InProgress while Ichor takes over an existing Cilium installation, and
                      Completed once Ichor manages it. Reverting and Reverted are not used.
                    enum:
                    - InProgress
                    - Reverting
                    - Reverted
                    - Completed
                    type: string
                  startedAt:
                    description: Start time.
                    format: date-time
                    type: string
                type: object
              cniHandoverAllowed:
                description: If false, spec.cni.handover automatic starts nothing until you set it again.
                type: boolean
              conditions:
                description: >-
                  Conditions. "Ready" is true while Ichor can manage the cluster, and "Healthy"
                  while all approved machines are healthy.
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
              controlPlanes:
                description: Number of approved control planes.
                format: int32
                type: integer
              controllerNode:
                description: >-
                  Kubernetes Node on which the leading controller runs, if it runs in this
                  cluster. Rollouts process this machine last.
                maxLength: 253
                type: string
              deadEtcdMembers:
                description: Members of etcd without an approved machine or a ready Node.
                properties:
                  listedBy:
                    description: Address of a control plane whose etcd works.
                    maxLength: 64
                    type: string
                  members:
                    description: Dead members, sorted by ID.
                    items:
                      description: A dead member of etcd.
                      properties:
                        address:
                          description: Peer address.
                          maxLength: 64
                          type: string
                        addressTakenBy:
                          description: Approved machine that has this address now.
                          maxLength: 253
                          type: string
                        id:
                          description: ID, as talosctl prints it.
                          maxLength: 32
                          type: string
                        learner:
                          description: Whether the member is a learner.
                          type: boolean
                        name:
                          description: Host name.
                          maxLength: 253
                          type: string
                      required:
                      - id
                      - name
                      type: object
                    maxItems: 16
                    type: array
                  voters:
                    description: Number of all voting members.
                    format: int32
                    minimum: 0.0
                    type: integer
                required:
                - listedBy
                - members
                - voters
                type: object
              diskPressureNodes:
                description: Nodes that are short of disk space.
                items:
                  maxLength: 253
                  type: string
                maxItems: 32
                type: array
              endpointVIP:
                description: >-
                  Virtual IP address of the cluster's endpoint. Ichor remembers the address even
                  after the last control plane that was configured with it is gone.
                properties:
                  address:
                    description: The IPv4 or IPv6 address.
                    maxLength: 64
                    type: string
                  controlPlanes:
                    description: Names of the TalosMachines that are configured with this address.
                    items:
                      maxLength: 253
                      type: string
                    maxItems: 64
                    type: array
                required:
                - address
                type: object
              etcd:
                description: >-
                  Database of the etcd member that is closest to its quota, with the alarms of
                  all members. The sizes are rounded to 1/64 of the quota.
                properties:
                  alarms:
                    description: "Active alarms: NOSPACE (etcd refuses writes) or CORRUPT (the data of members differs)."
                    items:
                      description: An alarm of etcd. It applies to all members until it is disarmed.
                      enum:
                      - CORRUPT
                      - NOSPACE
                      type: string
                    maxItems: 8
                    type: array
                  leader:
                    description: >-
                      Whether the machine's etcd member is the leader. Set only in the status of a
                      TalosMachine.
                    type: boolean
                  quotaBytes:
                    description: >-
                      Quota in bytes, from the configuration of the machine. Absent if the quota is
                      disabled.
                    format: int64
                    type: integer
                  sizeBytes:
                    description: >-
                      Size of the database file in bytes. etcd refuses writes when it reaches the
                      quota.
                    format: int64
                    type: integer
                  usedBytes:
                    description: Bytes of the file that are in use. A defragmentation releases the rest.
                    format: int64
                    type: integer
                required:
                - sizeBytes
                - usedBytes
                type: object
              etcdWipe:
                description: Set from a restore's wipe of etcd until etcd runs again.
                properties:
                  restoreDeleted:
                    description: Whether the restore was deleted. If so, restore again.
                    type: boolean
                  wipedAt:
                    description: Time of the wipe.
                    format: date-time
                    type: string
                required:
                - wipedAt
                type: object
              format:
                description: >-
                  Format of this status, which is 1. Ichor migrates a status without this field
                  when it reads it.
                format: int32
                type: integer
              healthyMachines:
                description: Number of healthy machines out of all approved machines, such as 2/3.
                maxLength: 32
                type: string
              history:
                description: The last changes, corrections of drift and approvals, for "ichor history".
                properties:
                  approvals:
                    description: The last approvals of machines, oldest first.
                    items:
                      description: The approval of a machine.
                      properties:
                        adopted:
                          description: Whether the machine already ran in the cluster, and was adopted.
                          type: boolean
                        at:
                          description: Time of the approval.
                          format: date-time
                          type: string
                        by:
                          description: User who has approved the machine.
                          maxLength: 256
                          type: string
                        hostname:
                          description: Hostname of the machine.
                          maxLength: 253
                          type: string
                        machine:
                          description: Name of the TalosMachine.
                          maxLength: 253
                          type: string
                        role:
                          description: Role of the machine.
                          enum:
                          - controlplane
                          - worker
                          type: string
                      required:
                      - at
                      - machine
                      type: object
                    maxItems: 50
                    type: array
                  changes:
                    description: The last changes of the configuration, oldest first.
                    items:
                      description: >-
                        Edits that were made together, and that change the configuration of at least
                        one machine.
                      properties:
                        cause:
                          description: Annotation kubernetes.io/change-cause of an edited object.
                          maxLength: 512
                          type: string
                        changedMachines:
                          description: Number of machines that have got the change.
                          format: int32
                          type: integer
                        content:
                          description: The edited objects, and the settings that they change.
                          properties:
                            edits:
                              description: The edited objects. Drift has none.
                              items:
                                description: The edit of one object.
                                properties:
                                  action:
                                    description: "Added or Removed: the object begins or ceases to apply to a machine. Edited: its spec has changed. SecretEdited: the Secret of a patch has."
                                    enum:
                                    - Added
                                    - Edited
                                    - SecretEdited
                                    - Removed
                                    type: string
                                  at:
                                    description: >-
                                      Time of the edit. Absent if that is not known. A machine knows it only for its
                                      own spec.
                                    format: date-time
                                    type: string
                                  by:
                                    description: >-
                                      User who has made the edit. Absent if that is not known. A machine knows it
                                      only for its own spec.
                                    maxLength: 256
                                    type: string
                                  id:
                                    description: Hash of the object's state after the edit. It is the same for all machines.
                                    format: int64
                                    type: integer
                                  kind:
                                    description: Kind of the object.
                                    enum:
                                    - Cluster
                                    - Machine
                                    - Labels
                                    - Patch
                                    - Storage
                                    - Other
                                    type: string
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    type: string
                                required:
                                - action
                                - id
                                - kind
                                - name
                                type: object
                              maxItems: 16
                              type: array
                            hasMoreEdits:
                              description: Whether more objects were edited than are listed.
                              type: boolean
                            hasMoreSettings:
                              description: Whether more settings change than are listed.
                              type: boolean
                            settings:
                              description: The changed settings.
                              items:
                                description: A setting that a change sets or removes.
                                properties:
                                  path:
                                    description: Path of the setting.
                                    maxLength: 160
                                    type: string
                                  removed:
                                    description: Whether the change removes the setting.
                                    type: boolean
                                  value:
                                    description: New value. Absent if it may be secret, differs between machines, or is removed.
                                    maxLength: 100
                                    type: string
                                required:
                                - path
                                type: object
                              maxItems: 10
                              type: array
                          type: object
                        failure:
                          description: Where and how the change has failed.
                          maxLength: 512
                          type: string
                        machines:
                          description: >-
                            Number of machines that the change concerns. A machine that is off counts when
                            it is back.
                          format: int32
                          type: integer
                        number:
                          description: Number of the change in its cluster, starting at 1.
                          format: int64
                          type: integer
                        outcome:
                          description: "Pending: a machine has yet to get the change. Applied: all have got it. Failed: it has failed on a machine. Superseded: a later edit came before any machine got it. Incomplete: a later edit came before all had got it."
                          enum:
                          - Pending
                          - Applied
                          - Failed
                          - Superseded
                          - Incomplete
                          type: string
                        rebootIDs:
                          description: "If the change needs a reboot: its IDs, as in status.machines[].change of a TalosOperation."
                          items:
                            maxLength: 64
                            type: string
                          maxItems: 8
                          type: array
                        seenAt:
                          description: Time when Ichor first found that the change concerns a machine.
                          format: date-time
                          type: string
                      required:
                      - changedMachines
                      - content
                      - machines
                      - number
                      - outcome
                      - seenAt
                      type: object
                    maxItems: 50
                    type: array
                  corrections:
                    description: The last corrections of drift, oldest first.
                    items:
                      description: >-
                        The declared configuration, sent again to a machine on which somebody else had
                        changed it.
                      properties:
                        at:
                          description: Time when the machine got the correction.
                          format: date-time
                          type: string
                        content:
                          description: The corrected settings.
                          properties:
                            edits:
                              description: The edited objects. Drift has none.
                              items:
                                description: The edit of one object.
                                properties:
                                  action:
                                    description: "Added or Removed: the object begins or ceases to apply to a machine. Edited: its spec has changed. SecretEdited: the Secret of a patch has."
                                    enum:
                                    - Added
                                    - Edited
                                    - SecretEdited
                                    - Removed
                                    type: string
                                  at:
                                    description: >-
                                      Time of the edit. Absent if that is not known. A machine knows it only for its
                                      own spec.
                                    format: date-time
                                    type: string
                                  by:
                                    description: >-
                                      User who has made the edit. Absent if that is not known. A machine knows it
                                      only for its own spec.
                                    maxLength: 256
                                    type: string
                                  id:
                                    description: Hash of the object's state after the edit. It is the same for all machines.
                                    format: int64
                                    type: integer
                                  kind:
                                    description: Kind of the object.
                                    enum:
                                    - Cluster
                                    - Machine
                                    - Labels
                                    - Patch
                                    - Storage
                                    - Other
                                    type: string
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    type: string
                                required:
                                - action
                                - id
                                - kind
                                - name
                                type: object
                              maxItems: 16
                              type: array
                            hasMoreEdits:
                              description: Whether more objects were edited than are listed.
                              type: boolean
                            hasMoreSettings:
                              description: Whether more settings change than are listed.
                              type: boolean
                            settings:
                              description: The changed settings.
                              items:
                                description: A setting that a change sets or removes.
                                properties:
                                  path:
                                    description: Path of the setting.
                                    maxLength: 160
                                    type: string
                                  removed:
                                    description: Whether the change removes the setting.
                                    type: boolean
                                  value:
                                    description: New value. Absent if it may be secret, differs between machines, or is removed.
                                    maxLength: 100
                                    type: string
                                required:
                                - path
                                type: object
                              maxItems: 10
                              type: array
                          type: object
                        failed:
                          description: Whether the correction has failed.
                          type: boolean
                        hostname:
                          description: Hostname of the machine.
                          maxLength: 253
                          type: string
                        machine:
                          description: Name of the TalosMachine.
                          maxLength: 253
                          type: string
                      required:
                      - at
                      - content
                      - machine
                      type: object
                    maxItems: 50
                    type: array
                type: object
                x-kubernetes-map-type: atomic
              kubernetesVersions:
                description: Kubernetes versions of the machines.
                items:
                  maxLength: 64
                  type: string
                maxItems: 16
                type: array
              lastAutomaticDefragment:
                description: Time when defragmentPolicy automatic last started an operation.
                format: date-time
                type: string
              machines:
                description: Number of approved machines.
                format: int32
                type: integer
              manifests:
                description: >-
                  Objects of the cluster that differ from the bootstrap manifests of Talos. Only
                  for a cluster that Ichor has created or adopted.
                items:
                  description: An object of a cluster that differs from the bootstrap manifests of Talos.
                  properties:
                    name:
                      description: >-
                        Kind, group, namespace and name, such as "DaemonSet.apps
                        kube-system/kube-proxy".
                      maxLength: 640
                      type: string
                    state:
                      description: "How the object differs from the bootstrap manifests of Talos: Outdated (applying them would change it), Obsolete (no longer in them), Missing, or TakenOver (by Helm, Flux or Argo CD, so Ichor leaves it alone)."
                      enum:
                      - Outdated
                      - Obsolete
                      - Missing
                      - TakenOver
                      type: string
                  required:
                  - name
                  - state
                  type: object
                maxItems: 256
                type: array
              observedGeneration:
                description: Generation of the spec that was last processed.
                format: int64
                type: integer
              pendingMachines:
                description: Number of machines that wait for approval.
                format: int32
                type: integer
              postQuantumCA:
                description: >-
                  Whether the Talos CA has an ML-DSA key, so that each machine needs Talos 1.15.
                  During a rotation, both CAs count.
                type: boolean
              pruneGuard:
                description: >-
                  Keeps the settings of machines if all patches and TalosStorages are deleted at
                  once.
                properties:
                  prunedAt:
                    description: Time when Ichor found all of them deleted.
                    format: date-time
                    type: string
                  scope:
                    description: "Objects that count: Git (from Flux or Argo CD), Applied (from kubectl apply) or All."
                    enum:
                    - Git
                    - Applied
                    - All
                    type: string
                required:
                - scope
                type: object
              readyMachines:
                description: Number of approved machines that are ready.
                format: int32
                type: integer
              rotatedCAs:
                description: >-
                  CAs that Ichor has rotated. Ichor uses these CAs instead of the CAs in the
                  secrets bundle.
                properties:
                  etcd:
                    description: CA of etcd.
                    properties:
                      certificate:
                        description: Certificate of the new CA, as PEM.
                        maxLength: 16384
                        type: string
                      pass:
                        description: "Current pass of the CA rotation: Accept (machines also trust the new CA), Issue (they issue certificates from the new CA) or Drop (they stop trusting the old CA). Absent when the rotation is finished."
                        enum:
                        - Accept
                        - Issue
                        - Drop
                        type: string
                      previous:
                        description: Certificate of the old CA, as PEM.
                        maxLength: 16384
                        type: string
                      previousSecret:
                        description: >-
                          Secret with the key of the old CA, which is needed only while the field "pass"
                          is Accept. Absent if that key is in the secrets bundle.
                        maxLength: 253
                        type: string
                      secret:
                        description: Secret with the key of the new CA.
                        maxLength: 253
                        type: string
                    required:
                    - certificate
                    - previous
                    - secret
                    type: object
                  kubernetes:
                    description: CA of the Kubernetes API.
                    properties:
                      certificate:
                        description: Certificate of the new CA, as PEM.
                        maxLength: 16384
                        type: string
                      pass:
                        description: "Current pass of the CA rotation: Accept (machines also trust the new CA), Issue (they issue certificates from the new CA) or Drop (they stop trusting the old CA). Absent when the rotation is finished."
                        enum:
                        - Accept
                        - Issue
                        - Drop
                        type: string
                      previous:
                        description: Certificate of the old CA, as PEM.
                        maxLength: 16384
                        type: string
                      previousSecret:
                        description: >-
                          Secret with the key of the old CA, which is needed only while the field "pass"
                          is Accept. Absent if that key is in the secrets bundle.
                        maxLength: 253
                        type: string
                      secret:
                        description: Secret with the key of the new CA.
                        maxLength: 253
                        type: string
                    required:
                    - certificate
                    - previous
                    - secret
                    type: object
                  talos:
                    description: CA of the Talos API.
                    properties:
                      certificate:
                        description: Certificate of the new CA, as PEM.
                        maxLength: 16384
                        type: string
                      pass:
                        description: "Current pass of the CA rotation: Accept (machines also trust the new CA), Issue (they issue certificates from the new CA) or Drop (they stop trusting the old CA). Absent when the rotation is finished."
                        enum:
                        - Accept
                        - Issue
                        - Drop
                        type: string
                      previous:
                        description: Certificate of the old CA, as PEM.
                        maxLength: 16384
                        type: string
                      previousSecret:
                        description: >-
                          Secret with the key of the old CA, which is needed only while the field "pass"
                          is Accept. Absent if that key is in the secrets bundle.
                        maxLength: 253
                        type: string
                      secret:
                        description: Secret with the key of the new CA.
                        maxLength: 253
                        type: string
                    required:
                    - certificate
                    - previous
                    - secret
                    type: object
                type: object
              runningKubernetes:
                description: Kubernetes versions that the machines run, separated by commas.
                maxLength: 1040
                type: string
              runningTalos:
                description: Talos versions that the machines run, separated by commas.
                maxLength: 1040
                type: string
              summary:
                description: >-
                  Health and state in the words of ichor cluster list. The words are for people,
                  and may change between releases.
                properties:
                  health:
                    description: Health, such as "healthy" or "2 of 3 healthy".
                    maxLength: 256
                    type: string
                  state:
                    description: State, such as "up to date" or "change failed".
                    maxLength: 256
                    type: string
                required:
                - health
                - state
                type: object
              talosVersions:
                description: Talos versions of the machines.
                items:
                  maxLength: 64
                  type: string
                maxItems: 16
                type: array
              upcoming:
                description: >-
                  Operations that Ichor will start automatically after the current operations, in
                  order.
                items:
                  description: An operation that a policy will create.
                  properties:
                    kind:
                      description: Kind of the operation.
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
                    version:
                      description: Target version, if the operation is an upgrade.
                      maxLength: 64
                      type: string
                  required:
                  - kind
                  type: object
                maxItems: 8
                type: array
              upsLacksRuntime:
                description: Whether the UPS reports a runtime of 0 on mains, which Ichor then ignores.
                type: boolean
            type: object
        required:
        - spec
        title: TalosCluster
        type: object
        x-kubernetes-validations:
        - message: >-
            the name of a cluster is required, and may have at most 63 characters, because
            Leases and labels contain it
          rule: size(self.metadata.name) <= 63
        - fieldPath: .spec.network
          message: >-
            the networks of a cluster with machines cannot change; leave it with ichor
            cluster leave, edit the machines with talosctl, and adopt it again
          rule: "!has(self.status) || !has(self.status.talosVersions) || size(self.status.talosVersions) == 0 || (has(self.spec.network) == has(oldSelf.spec.network) && (!has(self.spec.network) || self.spec.network == oldSelf.spec.network))"
    served: true
    storage: true
    subresources:
      status: {}
