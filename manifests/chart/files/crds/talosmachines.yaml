apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: talosmachines.ichor.maesh.dev
spec:
  group: ichor.maesh.dev
  names:
    categories:
    - ichor
    kind: TalosMachine
    plural: talosmachines
    shortNames:
    - tm
    singular: talosmachine
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .*['hostname','nodeName']
      name: Hostname
      type: string
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      priority: 1
      type: string
    - jsonPath: .spec.role
      name: Role
      type: string
    - jsonPath: .*['observedEndpoint','endpoint']
      name: Address
      type: string
    - jsonPath: .spec.approval
      name: Approval
      priority: 1
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .spec.paused
      name: Paused
      priority: 1
      type: boolean
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.conditions[?(@.type=="Healthy")].status
      name: Healthy
      type: string
    - jsonPath: .status.talosVersion
      name: Talos
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A machine, named by its lower-case SMBIOS UUID. It is configured after a person
          approves it.
        properties:
          spec:
            description: A machine, named by its lower-case SMBIOS UUID.
            properties:
              adopted:
                description: >-
                  Whether the machine was already configured for its cluster when it was
                  approved. Such a machine needs no maintenanceFingerprint until it is wiped.
                type: boolean
              approval:
                description: "Approval of the machine: Pending, Approved or Rejected."
                enum:
                - Pending
                - Approved
                - Rejected
                type: string
              clusterRef:
                description: Cluster of the machine. Immutable after approval.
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
              driftPolicy:
                description: "Drift policy of this machine instead of the cluster's: \"correct\" or \"warnOnly\"."
                enum:
                - correct
                - warnOnly
                type: string
              endpoint:
                description: Address of the machine's Talos API.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: must be an IP address such as 10.5.0.7
                  rule: isIP(self)
              hostname:
                description: >-
                  Hostname. The part before the first dot is the name of the machine's Kubernetes
                  Node.
                maxLength: 253
                type: string
                x-kubernetes-validations:
                - message: must be a name of lower-case letters, digits, dashes and dots, such as worker-7
                  rule: >-
                    self.matches('^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?([.][a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?)*$')
              identity:
                description: "Identity of the machine: SMBIOS UUID, serial and MAC addresses together. Immutable."
                properties:
                  macs:
                    description: >-
                      Permanent MAC addresses of the physical links, sorted, in lower case with
                      colons.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 64
                    type: array
                  serial:
                    description: Serial number of the board or chassis. Empty if the vendor did not set one.
                    maxLength: 256
                    type: string
                  uuid:
                    description: SMBIOS system UUID, in lower case.
                    maxLength: 36
                    type: string
                required:
                - uuid
                type: object
                x-kubernetes-validations:
                - message: the identity of a machine cannot change; create another TalosMachine
                  rule: self == oldSelf
                - fieldPath: .uuid
                  message: must be a lower-case UUID such as 4c4c4544-0042-3510-8052-b4c04f463133
                  rule: self.uuid.matches('^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$')
                - fieldPath: .macs
                  message: must be MAC addresses in lower case with colons, such as 02:00:0a:05:00:07
                  rule: "!has(self.macs) || self.macs.all(mac, mac.matches('^[0-9a-f]{2}(:[0-9a-f]{2}){5,19}$'))"
              install:
                description: Disk to install Talos on, and installer image of the machine.
                properties:
                  disk:
                    description: Path of the disk, such as /dev/sda.
                    maxLength: 256
                    type: string
                    x-kubernetes-validations:
                    - message: must be the path of a disk such as /dev/nvme0n1
                      rule: self.startsWith('/dev/')
                  diskSelector:
                    additionalProperties:
                      maxLength: 256
                      type: string
                    description: "Talos disk selector by size, name, model, serial, modalias, uuid, wwid, type or busPath, such as {\"size\": \">= 100GB\"}."
                    maxProperties: 16
                    minProperties: 1
                    type: object
                    x-kubernetes-validations:
                    - message: >-
                        a disk selector may contain only size, name, model, serial, modalias, uuid,
                        wwid, type and busPath
                      rule: >-
                        self.all(key, key in ['size', 'name', 'model', 'serial', 'modalias', 'uuid',
                        'wwid', 'type', 'busPath'])
                  image:
                    description: >-
                      Installer image for this machine instead of the cluster's installImage, for
                      hardware that requires other system extensions.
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
                  schematic:
                    description: >-
                      Schematic for this machine instead of the cluster's schematic or installImage,
                      as a text in the format of the Image Factory.
                    maxLength: 8192
                    minLength: 1
                    type: string
                type: object
                x-kubernetes-validations:
                - message: >-
                    exactly one of disk and diskSelector is required; after a new approval, copy
                    spec.install from the stored TalosMachine into your file
                  rule: has(self.disk) != has(self.diskSelector)
                - fieldPath: .schematic
                  message: image and schematic exclude each other; remove one of them
                  rule: "!has(self.image) || !has(self.schematic)"
              labels:
                additionalProperties:
                  maxLength: 63
                  type: string
                description: "Labels of the Kubernetes Node. On a worker, only two kinds are allowed: labels that a kubelet may set, and roles such as node-role.kubernetes.io/storage. Ichor sets the roles on the Node itself."
                maxProperties: 64
                type: object
                x-kubernetes-validations:
                - message: the key of a label may have at most 317 characters
                  rule: self.all(key, size(key) <= 317)
              maintenanceFingerprint:
                description: >-
                  Fingerprint of the machine's certificate in maintenance mode, as the approver
                  saw it on the console. It is the SHA-256 of the certificate's public key info, in
                  base64.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: "must be a fingerprint as shown by the machine's console and status.maintenanceFingerprint: 44 characters of base64"
                  rule: self.matches('^[A-Za-z0-9+/]{43}=$')
              network:
                description: Link, addresses, routes and name servers.
                properties:
                  addresses:
                    description: Static addresses in CIDR notation.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: must be addresses with their prefix length, such as 10.5.0.7/24
                      rule: self.all(a, isCIDR(a))
                  addressing:
                    description: "Addressing of the link: dhcp4 (default) or static."
                    enum:
                    - dhcp4
                    - static
                    type: string
                  currentMAC:
                    description: >-
                      Whether the link is found by its current MAC address (default false). Required
                      if the link has no permanent MAC address.
                    type: boolean
                  interface:
                    description: Permanent MAC address of the link to configure.
                    maxLength: 64
                    type: string
                    x-kubernetes-validations:
                    - message: must be a MAC address such as 02:00:0a:05:00:07, one of spec.identity.macs
                      rule: self.matches('^[0-9A-Fa-f]{2}(:[0-9A-Fa-f]{2}){5,19}$')
                  nameservers:
                    description: >-
                      IP addresses of name servers. A machine with static addresses gets none from
                      DHCP.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-validations:
                    - message: must be IP addresses such as 10.5.0.1
                      rule: self.all(a, isIP(a))
                  routes:
                    description: Static routes.
                    items:
                      description: A static route.
                      properties:
                        gateway:
                          description: >-
                            IP address of the gateway. Absent if the network is on the link itself. If a
                            gateway is outside the machine's own subnets, add a second route, without a
                            gateway, that leads to it.
                          maxLength: 64
                          type: string
                          x-kubernetes-validations:
                          - message: must be an IP address such as 10.5.0.1
                            rule: isIP(self)
                        network:
                          description: Destination network. Absent for the default route.
                          maxLength: 64
                          type: string
                          x-kubernetes-validations:
                          - message: must be a network such as 10.6.0.0/16
                            rule: isCIDR(self)
                      type: object
                      x-kubernetes-validations:
                      - message: >-
                          a route requires a gateway, or a network that is on the link itself, such as
                          10.5.0.1/32
                        rule: has(self.gateway) || (has(self.network) && !self.network.endsWith('/0'))
                    maxItems: 16
                    type: array
                type: object
                x-kubernetes-validations:
                - message: "addresses are required for addressing: static, and may not be set otherwise"
                  rule: >-
                    (has(self.addressing) && self.addressing == 'static') == (has(self.addresses)
                    && size(self.addresses) > 0)
              paused:
                description: "Pauses the work on this machine (default false): Ichor starts no change on the machine, but still reports its state. Ichor finishes work that has begun, such as a reboot. A reset, removal or replacement stops if it has destroyed nothing yet. MachineReclaims are not paused."
                type: boolean
              powerCycle:
                description: >-
                  Whether Ichor reboots this machine through its firmware instead of with kexec,
                  also in upgrades (default false). Some boards hang after kexec.
                type: boolean
              role:
                description: "Role of the machine in its cluster: controlplane or worker. Required for approval."
                enum:
                - controlplane
                - worker
                type: string
              taints:
                description: Taints of the Kubernetes Node.
                items:
                  description: A taint of a Kubernetes Node.
                  properties:
                    effect:
                      description: "Effect of the taint: NoSchedule, PreferNoSchedule or NoExecute."
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                      - message: must be NoSchedule, PreferNoSchedule or NoExecute
                        rule: self in ['NoSchedule', 'PreferNoSchedule', 'NoExecute']
                    key:
                      description: Key of the taint.
                      maxLength: 317
                      minLength: 1
                      type: string
                    value:
                      description: Value of the taint.
                      maxLength: 63
                      type: string
                  required:
                  - effect
                  - key
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - key
                - effect
                x-kubernetes-list-type: map
              upgradeHold:
                description: Reason to exclude this machine from upgrades. Empty or absent to include it.
                maxLength: 256
                type: string
            required:
            - approval
            - identity
            type: object
            x-kubernetes-validations:
            - message: an approved machine requires role and clusterRef
              rule: self.approval != 'Approved' || (has(self.role) && has(self.clusterRef))
            - fieldPath: .install
              message: "an approved machine requires install: the disk to install Talos on, one of status.hardware.disks"
              optionalOldSelf: true
              rule: >-
                self.approval != 'Approved' || has(self.install) || (oldSelf.hasValue() &&
                oldSelf.value().approval == 'Approved' && !has(oldSelf.value().install))
            - fieldPath: .network.interface
              message: "network.interface must be one of spec.identity.macs: the link is found by its permanent MAC address"
              optionalOldSelf: true
              rule: "!has(self.network) || !has(self.network.interface) || !has(self.identity.macs) || self.network.interface.lowerAscii() in self.identity.macs || (oldSelf.hasValue() && has(oldSelf.value().network) && has(oldSelf.value().network.interface) && oldSelf.value().network.interface == self.network.interface)"
            - fieldPath: .clusterRef
              message: >-
                clusterRef of an approved machine cannot change; remove the machine with "ichor
                machine remove" and approve it in the other cluster
              rule: >-
                oldSelf.approval != 'Approved' || (has(self.clusterRef) ==
                has(oldSelf.clusterRef) && (!has(self.clusterRef) || self.clusterRef == oldSelf.clusterRef))
          status:
            description: Observed state of a machine.
            properties:
              answeringEndpoint:
                description: "For a control plane: URL of the cluster's endpoint, set once Ichor has reached it. From then on, the machine counts as healthy only if the endpoint responds."
                maxLength: 512
                type: string
              apiServerPort:
                description: "For a control plane: port at which Ichor has reached its API server. Once this field is set, the machine is unhealthy if the API server does not respond. An API server that Ichor has never reached does not affect the machine's health."
                format: int32
                type: integer
              appliedAt:
                description: >-
                  Time when Ichor last sent a configuration that took effect at once.
                  status.history also has the changes that came with a reboot.
                format: date-time
                type: string
              appliedHash:
                description: Hash of the last applied configuration.
                maxLength: 128
                type: string
              awaitingAcceptance:
                description: >-
                  Risky changes that wait for your acceptance. The machine gets them when the
                  TalosCluster's spec.accept lists all of them.
                items:
                  description: A change of a machine that requires an acceptance.
                  properties:
                    current:
                      description: Current value of the setting on the machine, if it is set.
                      maxLength: 512
                      type: string
                    setting:
                      description: >-
                        Kind of a risky change, such as "endpoint", to copy into an entry of the
                        TalosCluster's spec.accept.
                      maxLength: 512
                      type: string
                    value:
                      description: New value of the setting.
                      maxLength: 512
                      type: string
                  required:
                  - setting
                  - value
                  type: object
                maxItems: 32
                type: array
              bootID:
                description: Last observed boot ID.
                maxLength: 64
                type: string
              clusterSettings:
                description: "For a control plane: the cluster endpoint and the pod network in its configuration. A new machine gets different values only if the TalosCluster's spec.accept lists them."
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
                maxItems: 8
                type: array
              conditions:
                description: >-
                  Conditions. "Healthy" is true while the machine works, and "Ready" if it also
                  runs its declared configuration.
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
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              configHash:
                description: Hash of the configuration that Ichor renders from your objects.
                maxLength: 128
                type: string
              controllerWarning:
                description: Fault of Talos's controllers for which no change is blamed.
                properties:
                  message:
                    description: Explanation.
                    maxLength: 4096
                    type: string
                  reason:
                    description: Kind of the fault.
                    enum:
                    - BreaksNextBoot
                    - SettingNotApplied
                    - LogNotRead
                    type: string
                required:
                - message
                - reason
                type: object
              delivery:
                description: >-
                  Whether the reboot that an operation is about to request activates the pending
                  change.
                properties:
                  message:
                    description: What keeps the change from the machine.
                    maxLength: 4096
                    type: string
                  outcome:
                    description: "Staged: the next boot has the change. Waiting: not decided yet. Without: the next boot has the running configuration."
                    enum:
                    - Staged
                    - Waiting
                    - Without
                    type: string
                  request:
                    description: >-
                      ID of the request, as in status.machines[].deliveryRequest of the
                      TalosOperation.
                    maxLength: 128
                    type: string
                required:
                - outcome
                - request
                type: object
              downForOperation:
                description: >-
                  TalosOperation that reboots, upgrades, wipes or powers off the machine. While
                  it is set, the condition Healthy is false.
                maxLength: 253
                type: string
              encryption:
                description: "For a control plane: settings that a new control plane must match."
                properties:
                  identity:
                    description: Whether the API server also reads unencrypted objects.
                    type: boolean
                  issuers:
                    description: Hash of the issuers of service account tokens, unless they are the default.
                    maxLength: 64
                    type: string
                  keys:
                    description: Hashes of the encryption keys, in their order.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 1024
                    type: array
                  resources:
                    description: Encrypted resources.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 1024
                    type: array
                type: object
              etcd:
                description: >-
                  Database of the etcd member of a control plane. The sizes are rounded to 1/64
                  of the quota.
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
              failedChange:
                description: Outcome of a failed change, until the machine has stayed healthy.
                properties:
                  message:
                    description: What has failed, and how.
                    maxLength: 4096
                    type: string
                  patches:
                    description: Patches that still have a part of the change.
                    items:
                      maxLength: 253
                      type: string
                    maxItems: 32
                    type: array
                  verdict:
                    description: "No other machine gets a change that Talos or a person has Undone, or after which the machine is Unhealthy or Lost (unreachable). That hold has ended if you have Corrected the change, CorrectedInPart or Accepted it. Retrying: the machine has a correction, and is not healthy yet."
                    enum:
                    - Undone
                    - Unhealthy
                    - Lost
                    - Corrected
                    - CorrectedInPart
                    - Accepted
                    - Retrying
                    type: string
                required:
                - verdict
                type: object
              failedControllers:
                description: Controllers of Talos that a change has broken.
                items:
                  maxLength: 128
                  type: string
                maxItems: 64
                type: array
              format:
                description: >-
                  Format of this status, which is 1. Ichor migrates a status without this field
                  when it reads it.
                format: int32
                type: integer
              hardware:
                description: >-
                  Board, disks and network links that discovery found, to check before you
                  approve the machine.
                properties:
                  bootImage:
                    description: >-
                      Image that the machine has booted. Ichor installs the same image, unless the
                      TalosMachine or TalosCluster specifies another.
                    properties:
                      definition:
                        description: >-
                          Schematic of the image, in the format of the Image Factory. Absent if it may
                          contain secrets.
                        maxLength: 8192
                        type: string
                      extensions:
                        description: Names of the image's system extensions.
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 16
                        type: array
                      factory:
                        description: Host of the Image Factory that built the image, if known.
                        maxLength: 256
                        type: string
                      platform:
                        description: Platform, such as metal or nocloud.
                        maxLength: 64
                        type: string
                      schematic:
                        description: ID of the image's schematic. Absent unless an Image Factory built the image.
                        maxLength: 256
                        type: string
                      secureBoot:
                        description: Whether the machine booted with Secure Boot.
                        type: boolean
                      uki:
                        description: >-
                          Whether the machine booted a unified kernel image with systemd-boot. Otherwise,
                          an installed machine boots with GRUB.
                        type: boolean
                    type: object
                  disks:
                    description: Disks, one of which can be set in spec.install.disk.
                    items:
                      description: A disk of a machine.
                      properties:
                        bootMedium:
                          description: Whether the disk is the installation medium that the machine has booted from.
                          type: boolean
                        busPath:
                          description: >-
                            Bus path of the disk. It distinguishes identical disks that have no serial
                            number.
                          maxLength: 256
                          type: string
                        contents:
                          description: >-
                            Labels or types of the partitions, or the type of the data on the whole disk.
                            Empty if the disk has no data.
                          items:
                            maxLength: 64
                            type: string
                          maxItems: 16
                          type: array
                        member:
                          description: Whether the disk is a part of a mirror, a volume group or an encrypted device.
                          type: boolean
                        model:
                          description: Model.
                          maxLength: 256
                          type: string
                        names:
                          description: >-
                            Paths that remain the same after a reboot, such as
                            /dev/disk/by-id/ata-PM883_S4YNNE0N801234.
                          items:
                            maxLength: 256
                            type: string
                          maxItems: 8
                          type: array
                        path:
                          description: Path of the disk, such as /dev/nvme0n1.
                          maxLength: 256
                          minLength: 1
                          type: string
                        readonly:
                          description: Whether the disk is read-only.
                          type: boolean
                        rotational:
                          description: Whether the disk is rotational.
                          type: boolean
                        serial:
                          description: Serial number.
                          maxLength: 256
                          type: string
                        size:
                          description: Size in bytes.
                          format: int64
                          minimum: 0.0
                          type: integer
                        system:
                          description: Whether Talos is installed on the disk.
                          type: boolean
                        transport:
                          description: Transport, such as nvme or sata.
                          maxLength: 32
                          type: string
                        wwid:
                          description: World wide identifier.
                          maxLength: 256
                          type: string
                      required:
                      - path
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-map-keys:
                    - path
                    x-kubernetes-list-type: map
                  links:
                    description: >-
                      Physical links. The MAC address of one of them can be set in
                      spec.network.interface.
                    items:
                      description: A physical link of a machine.
                      properties:
                        currentMAC:
                          description: >-
                            Whether the field "mac" holds the current MAC address, because the link has no
                            permanent address.
                          type: boolean
                        mac:
                          description: Permanent MAC address, in lower case with colons.
                          maxLength: 64
                          type: string
                        name:
                          description: Name of the link, such as eth0. It may change on reboot.
                          maxLength: 64
                          minLength: 1
                          type: string
                        up:
                          description: Whether the link is up.
                          type: boolean
                      required:
                      - mac
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  manufacturer:
                    description: Manufacturer of the board.
                    maxLength: 256
                    type: string
                  product:
                    description: Product name of the board.
                    maxLength: 256
                    type: string
                type: object
              hasEtcdPartition:
                description: "For a control plane: whether etcd has a partition of its own. If so, a restore of etcd wipes only that partition."
                type: boolean
              health:
                description: Health at the last reading, whatever change is pending.
                properties:
                  problem:
                    description: Why the machine is not healthy.
                    maxLength: 4096
                    type: string
                  since:
                    description: Time when the machine became healthy, or stopped being healthy.
                    format: date-time
                    type: string
                  state:
                    description: Result of the last health check.
                    enum:
                    - Healthy
                    - Unhealthy
                    - Unreachable
                    - NotRunning
                    type: string
                required:
                - since
                - state
                type: object
              history:
                description: When the machine got its last changes, for "ichor history".
                properties:
                  configHash:
                    description: Hash of the configuration that was rendered from the sources.
                    maxLength: 128
                    type: string
                  generation:
                    description: Generation of the machine's spec in that render.
                    format: int64
                    type: integer
                  lastChange:
                    description: The change that the machine has yet to get, or has got last.
                    properties:
                      content:
                        description: The edited objects, and the settings that differed.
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
                      correctionFailed:
                        description: "For drift: whether its correction has failed."
                        type: boolean
                      receivedAt:
                        description: Time when the machine got the change. Absent until then.
                        format: date-time
                        type: string
                      seenAt:
                        description: Time when Ichor found the last edit, or the drift.
                        format: date-time
                        type: string
                    required:
                    - content
                    - seenAt
                    type: object
                  receipts:
                    description: When the machine got its last changes, oldest first.
                    items:
                      description: The arrival of a change on a machine.
                      properties:
                        at:
                          description: Time when the machine got the change.
                          format: date-time
                          type: string
                        edits:
                          description: IDs of its edits, as in status.history.changes of the TalosCluster.
                          items:
                            format: int64
                            type: integer
                          maxItems: 16
                          type: array
                        failed:
                          description: Whether the change has failed on the machine.
                          type: boolean
                      required:
                      - at
                      - edits
                      type: object
                    maxItems: 50
                    type: array
                  sources:
                    description: >-
                      What the machine's configuration was last rendered from. Ichor finds edits by
                      comparing this list with the objects.
                    items:
                      description: The state of an object from which a configuration was rendered.
                      properties:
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
                        revision:
                          description: Hash that changes with each edit of the object that may change a configuration.
                          format: int64
                          type: integer
                        secretRevision:
                          description: "For a patch in a Secret: hash of the Secret's resource version."
                          format: int64
                          type: integer
                      required:
                      - kind
                      - name
                      - revision
                      type: object
                    maxItems: 1024
                    type: array
                  versions:
                    description: The last changes of the machine's versions, oldest first.
                    items:
                      description: An upgrade or a downgrade of a machine.
                      properties:
                        at:
                          description: Time when Ichor first saw the new version.
                          format: date-time
                          type: string
                        component:
                          description: Talos or Kubelet.
                          enum:
                          - Talos
                          - Kubelet
                          type: string
                        from:
                          description: Version before.
                          maxLength: 64
                          type: string
                        to:
                          description: Version afterwards.
                          maxLength: 64
                          type: string
                      required:
                      - at
                      - component
                      - from
                      - to
                      type: object
                    maxItems: 12
                    type: array
                type: object
              hosted:
                description: >-
                  Virtual machines and Talos containers that the machine runs outside of
                  Kubernetes.
                properties:
                  containers:
                    description: Names of the Talos containers.
                    items:
                      maxLength: 160
                      type: string
                    maxItems: 64
                    type: array
                  lostInWipe:
                    description: Disks of virtual machines that a wipe of the machine destroys, as vm:NAME/DISK.
                    items:
                      maxLength: 160
                      type: string
                    maxItems: 64
                    type: array
                  virtualMachines:
                    description: Names of the virtual machines.
                    items:
                      maxLength: 160
                      type: string
                    maxItems: 64
                    type: array
                type: object
              ignoresRoles:
                description: >-
                  Whether the Talos API of the machine gives every role all permissions. Talos
                  before v1.12 does this unless machine.features.rbac is true.
                type: boolean
              imageRecord:
                description: >-
                  Installer images that were specified for the machine or installed on it. Ichor
                  uses them to detect whether you have changed the image.
                properties:
                  configured:
                    description: >-
                      Installer image in the configuration of the machine. Talos reads it only for
                      the first installation.
                    maxLength: 512
                    type: string
                  extraKernelArguments:
                    description: >-
                      Arguments in machine.install.extraKernelArgs that are also in the schematic
                      that the machine runs. Absent if the configuration has no extraKernelArgs.
                    items:
                      maxLength: 256
                      type: string
                    maxItems: 64
                    type: array
                  ignoresKernelArguments:
                    description: "Whether an installer would ignore the kernel arguments of its image: the machine boots with GRUB, and its configuration lacks machine.install.grubUseUKICmdline."
                    type: boolean
                  installed:
                    description: Installer image of the last upgrade by Ichor that the machine has booted.
                    maxLength: 640
                    type: string
                  installedSchematic:
                    description: >-
                      ID of the schematic that the machine reported after it booted the image in
                      status.imageRecord.installed.
                    maxLength: 256
                    type: string
                  settled:
                    default: ""
                    description: >-
                      Image (without its tag) or schematic that the TalosMachine or TalosCluster
                      specified when Ichor first saw the machine. Empty if they specified none. Ichor
                      updates the value whenever the machine runs the specified image. An upgrade may remove
                      an extension only if you specify something other than this value.
                    maxLength: 640
                    type: string
                type: object
              inherited:
                description: Waits that began before Ichor was upgraded.
                properties:
                  change:
                    description: Whether a person must continue after a failure of the last change.
                    type: boolean
                  effects:
                    description: Reboots and wipes that the pending change needs until you edit it.
                    enum:
                    - WorstCase
                    - WipeForEphemeral
                    - RebootForFeatures
                    type: string
                type: object
              installation:
                description: >-
                  Last installation of Talos during an upgrade. Ichor never installs twice
                  without a reboot in between, because that would overwrite the version to which Talos
                  falls back.
                properties:
                  bootID:
                    description: Boot ID of the machine just before Ichor asked it to install an upgrade.
                    maxLength: 64
                    type: string
                  completedAt:
                    description: >-
                      Time when the installer reported its success. Absent if no response was
                      received.
                    format: date-time
                    type: string
                  failed:
                    description: Whether the installer failed, and may have written a part of the image.
                    type: boolean
                  image:
                    description: Installer image that Ichor asked Talos to install in an upgrade.
                    maxLength: 640
                    type: string
                  recordedAt:
                    description: Time when Ichor was about to ask Talos to install an upgrade.
                    format: date-time
                    type: string
                required:
                - image
                type: object
              installerError:
                description: Error of an installer that may have written to the disk on this boot.
                maxLength: 4096
                type: string
              joinedAt:
                description: >-
                  Time when Ichor first saw the machine run in its cluster. Absent if that time
                  is not known.
                format: date-time
                type: string
              keysHash:
                description: "For a control plane: hash of the cluster's keys in its configuration. Ichor uses it to detect a secrets bundle with other keys."
                maxLength: 128
                type: string
              kubernetesVersion:
                description: >-
                  Last observed kubelet version. If a patch sets the kubelet's image tag, that
                  version appears here only after the machine has stayed healthy with it.
                maxLength: 64
                type: string
              lastHealthyBootID:
                description: "While the machine is not healthy: ID of the boot on which it last was."
                maxLength: 64
                type: string
              maintenanceFingerprint:
                description: Current fingerprint of the machine's certificate in maintenance mode.
                maxLength: 64
                type: string
              matchedAt:
                description: >-
                  Time when the machine was first found to run the rendered configuration. While
                  neither this field nor appliedAt is set, every configuration change of the
                  machine needs an entry in the TalosCluster's spec.accept.
                format: date-time
                type: string
              nameServers:
                description: Checks of the name servers around a change of them.
                properties:
                  lost:
                    description: Whether the change has silenced all servers.
                    type: boolean
                  silentBefore:
                    description: Whether all servers were already silent before the change.
                    type: boolean
                type: object
              networkTry:
                description: >-
                  Change that Ichor applies in Talos's try mode, so that Talos reverts it unless
                  Ichor confirms it. Ichor does this for changes of the network, and of a cluster's
                  only API server. Ichor saves this field before it sends the change.
                properties:
                  address:
                    description: >-
                      New address at which the machine must respond, if a change in try mode gives it
                      one.
                    maxLength: 64
                    type: string
                  apiServer:
                    description: "For a cluster's only control plane, what must work before Ichor makes a change in try mode permanent: its API server (true), or only its kubelet (false)."
                    type: boolean
                  configHash:
                    description: Hash of the configuration that Ichor applies in try mode.
                    maxLength: 128
                    type: string
                  deadline:
                    description: >-
                      Time at which Talos reverts a change in try mode, unless Ichor has made it
                      permanent.
                    format: date-time
                    type: string
                  failed:
                    description: >-
                      Whether a change in try mode has reached its deadline before Ichor made it
                      permanent. If so, Ichor changes the network settings of no machine in the cluster.
                    type: boolean
                  networkHash:
                    description: >-
                      Hash of the links, routes and firewall rules that Ichor applies in try mode. If
                      they fail, Ichor does not try the same settings again automatically.
                    maxLength: 128
                    type: string
                  recordedAt:
                    description: Time when Ichor was about to send a change in try mode.
                    format: date-time
                    type: string
                type: object
              nodeName:
                description: Name of the machine's Kubernetes Node.
                maxLength: 253
                type: string
              observedEndpoint:
                description: Address at which Ichor found the machine, if it differs from spec.endpoint.
                maxLength: 64
                type: string
              observedEndpointFor:
                description: >-
                  Value of spec.endpoint when observedEndpoint was set. If you edit
                  spec.endpoint, Ichor discards observedEndpoint.
                maxLength: 64
                type: string
              observedGeneration:
                description: Generation of the spec that was last processed.
                format: int64
                type: integer
              podNetworkSeen:
                description: "For a control plane of a cluster in which Talos installs no CNI: whether its Node has ever been ready, which shows that you have installed a CNI. Until then, Ichor does not require the cluster's Nodes to be ready."
                type: boolean
              reboot:
                description: >-
                  Reboot that a pending configuration change requires. The machine gets the
                  change when Ichor reboots it.
                properties:
                  acceptedAt:
                    description: >-
                      Time when Talos agreed to reboot the machine. Absent if no response was
                      received.
                    format: date-time
                    type: string
                  automatic:
                    description: >-
                      Whether Ichor may now reboot the machine automatically, under rebootPolicy
                      rolling of the TalosCluster.
                    type: boolean
                  blockedBy:
                    description: Why a reboot would go without the change.
                    maxLength: 4096
                    type: string
                  bootID:
                    description: >-
                      Boot ID of the machine before the reboot. If the machine later reports another
                      ID, it has rebooted.
                    maxLength: 64
                    type: string
                  change:
                    description: >-
                      ID of the configuration change that requires the reboot. Machines that wait for
                      the same settings and values share it.
                    maxLength: 64
                    type: string
                  configHash:
                    description: Hash of the configuration that requires the reboot.
                    maxLength: 128
                    type: string
                  cordoned:
                    description: Whether Ichor cordoned the Kubernetes Node and will uncordon it.
                    type: boolean
                  drainStartedAt:
                    description: Time when Ichor began to drain the Node for the reboot.
                    format: date-time
                    type: string
                  operation:
                    description: >-
                      Name of the TalosOperation that is draining or rebooting the machine. The times
                      in status.reboot are copied from that operation's status.
                    maxLength: 253
                    type: string
                  parts:
                    description: >-
                      Settings and list items of the pending change, as in
                      status.unprovenChange.parts.
                    items:
                      maxLength: 128
                      type: string
                    maxItems: 128
                    type: array
                  pendingSince:
                    description: Time since which the change has been pending.
                    format: date-time
                    type: string
                  recordedAt:
                    description: >-
                      Time when Ichor was about to ask Talos to reboot the machine. Absent while its
                      Node is being drained.
                    format: date-time
                    type: string
                type: object
              rebootedByChange:
                description: >-
                  ID of the last configuration change after which the machine rebooted
                  unexpectedly. On other machines, Ichor then treats the change as one that requires a reboot.
                maxLength: 128
                type: string
              restarts:
                description: >-
                  Restarts of the machine and of its kubelet that Ichor has not caused. An
                  upgrade of Talos clears them.
                properties:
                  boots:
                    description: Boots that no operation explains. The series ends after six hours without one.
                    properties:
                      count:
                        description: Number of restarts that Ichor has seen. It reports three or more.
                        format: int32
                        type: integer
                      lastAt:
                        description: Time of the last restart.
                        format: date-time
                        type: string
                      since:
                        description: Time of the first restart.
                        format: date-time
                        type: string
                    required:
                    - count
                    - lastAt
                    - since
                    type: object
                  kubelet:
                    description: >-
                      Exits of the kubelet, recorded from the third one on, and updated every five
                      minutes. The series ends after ten minutes without one.
                    properties:
                      count:
                        description: Number of restarts that Ichor has seen. It reports three or more.
                        format: int32
                        type: integer
                      lastAt:
                        description: Time of the last restart.
                        format: date-time
                        type: string
                      since:
                        description: Time of the first restart.
                        format: date-time
                        type: string
                    required:
                    - count
                    - lastAt
                    - since
                    type: object
                type: object
              runningImage:
                description: Image that the configured machine runs.
                properties:
                  definition:
                    description: >-
                      Schematic of the image, in the format of the Image Factory. Absent if it may
                      contain secrets.
                    maxLength: 8192
                    type: string
                  extensions:
                    description: Names of the image's system extensions.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 16
                    type: array
                  factory:
                    description: Host of the Image Factory that built the image, if known.
                    maxLength: 256
                    type: string
                  platform:
                    description: Platform, such as metal or nocloud.
                    maxLength: 64
                    type: string
                  schematic:
                    description: ID of the image's schematic. Absent unless an Image Factory built the image.
                    maxLength: 256
                    type: string
                  secureBoot:
                    description: Whether the machine booted with Secure Boot.
                    type: boolean
                  uki:
                    description: >-
                      Whether the machine booted a unified kernel image with systemd-boot. Otherwise,
                      an installed machine boots with GRUB.
                    type: boolean
                type: object
              settings:
                description: >-
                  Settings in the machine's configuration that Ichor does not know, or that an
                  older Talos would not support.
                properties:
                  contract:
                    description: >-
                      Contract with which Ichor has last rendered the configuration of the machine.
                      While the cluster has a newer one, the machine waits for the patches in
                      spec.contractPatches.
                    maxLength: 16
                    type: string
                  formerlyUnknown:
                    description: >-
                      Settings that Ichor has only learned since it left them alone. They keep the
                      value on the machine until a patch declares it, or the TalosCluster's spec.accept
                      allows the change.
                    items:
                      maxLength: 256
                      type: string
                    maxItems: 64
                    type: array
                  kept:
                    description: >-
                      The changes of those settings that would make the machine follow the objects.
                      They hold back no other change.
                    items:
                      description: A change of a machine that requires an acceptance.
                      properties:
                        current:
                          description: Current value of the setting on the machine, if it is set.
                          maxLength: 512
                          type: string
                        setting:
                          description: >-
                            Kind of a risky change, such as "endpoint", to copy into an entry of the
                            TalosCluster's spec.accept.
                          maxLength: 512
                          type: string
                        value:
                          description: New value of the setting.
                          maxLength: 512
                          type: string
                      required:
                      - setting
                      - value
                      type: object
                    maxItems: 64
                    type: array
                  minimumTalos:
                    description: >-
                      Oldest minor release of Talos that supports the machine's settings, such as
                      v1.14. Unknown settings are not considered. Absent if every supported release will
                      do.
                    maxLength: 16
                    type: string
                  newest:
                    description: Example of a setting that requires the release in minimumTalos.
                    maxLength: 256
                    type: string
                  unknown:
                    description: >-
                      Fields and documents in the machine's configuration that this version of Ichor
                      does not know. The machine keeps them.
                    items:
                      maxLength: 256
                      type: string
                    maxItems: 64
                    type: array
                type: object
              stage:
                description: Machine stage as reported by Talos.
                maxLength: 32
                type: string
              staged:
                description: >-
                  Configuration that Ichor has saved for the machine's next boot. Ichor saves
                  this field before it sends the configuration.
                properties:
                  bootID:
                    description: Boot ID of the machine when Ichor staged the change.
                    maxLength: 64
                    type: string
                  change:
                    description: ID of the staged change.
                    maxLength: 64
                    type: string
                  configHash:
                    description: Hash of the staged configuration.
                    maxLength: 128
                    type: string
                  purpose:
                    description: "Reboot: an operation is about to reboot the machine. Repair: a change has broken the machine. Accepted: spec.accept has \"stage\". Absent if the change was staged before Ichor was upgraded."
                    enum:
                    - Reboot
                    - Repair
                    - Accepted
                    type: string
                  runningHash:
                    description: Hash of the configuration that the machine ran when Ichor staged the change.
                    maxLength: 128
                    type: string
                  state:
                    description: "Recorded: Talos has not responded yet. Saved: the change is on the disk. Withdrawing: Ichor is removing it."
                    enum:
                    - Recorded
                    - Saved
                    - Withdrawing
                    type: string
                required:
                - configHash
                - state
                type: object
              talosVersion:
                description: Last observed Talos version.
                maxLength: 64
                type: string
              timeServers:
                description: Checks of the time servers around a change of them.
                properties:
                  lost:
                    description: Whether the change has silenced all servers.
                    type: boolean
                  silentBefore:
                    description: Whether all servers were already silent before the change.
                    type: boolean
                type: object
              trial:
                description: >-
                  Configuration change that the machine is testing. Ichor removes this field when
                  the machine has stayed healthy with the change.
                properties:
                  alone:
                    description: >-
                      Whether the machine tests a configuration change on its own instead of in a
                      batch. That applies to the first machine with a change, to control planes, and to
                      machines that reboot.
                    type: boolean
                  bootID:
                    description: >-
                      Boot ID of the machine before the configuration change that it is testing. Set
                      only while Ichor watches whether the change reboots the machine unexpectedly.
                    maxLength: 64
                    type: string
                  change:
                    description: >-
                      ID of the configuration change that the machine is testing. It is the same for
                      all machines that get the change.
                    maxLength: 128
                    type: string
                  endpointWorked:
                    description: >-
                      Whether the endpoint of the cluster worked before the configuration change that
                      the machine is testing. If so, it must also work afterwards.
                    type: boolean
                  repairs:
                    description: >-
                      Whether the configuration change being tested may repair a control plane that
                      is down. Such control planes get the change without waiting for each other.
                    type: boolean
                  startedAt:
                    description: Time when the machine began to test a configuration change.
                    format: date-time
                    type: string
                  wasReady:
                    description: >-
                      Whether the machine was healthy before the configuration change that it is
                      testing.
                    type: boolean
                type: object
              unprovenChange:
                description: >-
                  Configuration change that the machine has received, but has not yet been
                  healthy with. If the change is undone outside Ichor, Ichor sends it again only after
                  you accept that in the TalosCluster's spec.accept.
                properties:
                  bootedAt:
                    description: "For a change that needs a reboot: time when Ichor first saw the machine on its next boot."
                    format: date-time
                    type: string
                  hash:
                    description: >-
                      Hash of the whole configuration sections, such as machine.kubelet, that the
                      field "parts" lists. If you edit such a section, Ichor treats the edit as a
                      correction of the unproven change.
                    maxLength: 128
                    type: string
                  parts:
                    description: >-
                      Settings and list items that the unproven change affects. Each entry has a
                      path, and keyed hashes instead of the values. An entry without hashes stands for a
                      whole section, such as machine.kubelet.
                    items:
                      maxLength: 128
                      type: string
                    maxItems: 128
                    type: array
                  recordedAt:
                    description: Time when Ichor recorded the unproven change.
                    format: date-time
                    type: string
                  replaces:
                    description: >-
                      Boot ID and configuration version of the machine before Ichor sent the unproven
                      change, kept until Talos responds. If the machine still reports both, the change
                      has not reached it.
                    maxLength: 128
                    type: string
                  stagedOn:
                    description: "For a change that needs a reboot: boot ID of the machine when the change was staged."
                    maxLength: 64
                    type: string
                  undone:
                    description: >-
                      Whether the machine has lost the unproven change, although your objects still
                      declare it. If so, Ichor sends the change to no other machine.
                    type: boolean
                type: object
              unsafeToReboot:
                description: >-
                  Why the machine must not boot a change that was staged before Ichor was
                  upgraded, until Ichor has withdrawn it.
                maxLength: 4096
                type: string
              virtualAddresses:
                description: Virtual IP addresses in the configuration that a control plane runs.
                items:
                  maxLength: 64
                  type: string
                maxItems: 8
                type: array
            type: object
            x-kubernetes-map-type: atomic
        required:
        - spec
        title: TalosMachine
        type: object
        x-kubernetes-validations:
        - fieldPath: .spec.maintenanceFingerprint
          message: "an approved machine requires maintenanceFingerprint; to compare it with the machine's console: ichor machine approve NAME"
          optionalOldSelf: true
          rule: >-
            self.spec.approval != 'Approved' || has(self.spec.maintenanceFingerprint) ||
            self.spec.?adopted.orValue(false) || (has(self.status) &&
            has(self.status.appliedHash)) || (oldSelf.hasValue() && oldSelf.value().spec.approval == 'Approved' &&
            !has(oldSelf.value().spec.maintenanceFingerprint))
        - fieldPath: .spec.role
          message: >-
            the role of an approved machine cannot change; remove the machine with "ichor
            machine remove" and approve it again
          rule: >-
            (oldSelf.spec.approval != 'Approved' && (!has(self.status) ||
            !has(self.status.appliedHash))) || !has(oldSelf.spec.role) || (has(self.spec.role) ==
            has(oldSelf.spec.role) && (!has(self.spec.role) || self.spec.role == oldSelf.spec.role))
        - message: "a TalosMachine is named by its lower-case SMBIOS UUID: metadata.name and spec.identity.uuid must be equal"
          rule: self.spec.identity.uuid == self.metadata.name
    selectableFields:
    - jsonPath: .spec.clusterRef.name
    - jsonPath: .spec.hostname
    - jsonPath: .spec.endpoint
    - jsonPath: .spec.network.addressing
    - jsonPath: .status.observedEndpoint
    - jsonPath: .status.nodeName
    served: true
    storage: true
    subresources:
      status: {}
