apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: machinereclaims.ichor.maesh.dev
spec:
  group: ichor.maesh.dev
  names:
    categories:
    - ichor
    kind: MachineReclaim
    plural: machinereclaims
    shortNames:
    - mr
    singular: machinereclaim
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.address
      name: Address
      type: string
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.inspection.identity.uuid
      name: Machine
      type: string
    - jsonPath: .status.inspection.hostname
      name: Hostname
      priority: 1
      type: string
    - jsonPath: .status.phase
      name: Phase
      type: string
    - jsonPath: .status.result
      name: Result
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A request to wipe one machine. Ichor inspects it, a person types its UUID into
          spec.confirmUUID, and it comes back in maintenance mode. Needs verb "reclaim".
        properties:
          spec:
            description: A request to wipe one machine, so that it comes back in maintenance mode.
            properties:
              address:
                description: IP address of the machine's Talos API (port 50000). Never changes.
                maxLength: 64
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be an IP address such as 10.5.0.7
                  rule: isIP(self)
              clusterCredentials:
                description: >-
                  Dial the machine with a certificate made from the cluster's own secrets bundle.
                  Never changes.
                type: boolean
              clusterRef:
                description: >-
                  The managed cluster whose configuration the machine carries. Needed with
                  clusterCredentials. Never changes.
                properties:
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              confirmClusterName:
                description: "The name of the cluster, typed by a person: the consent to what force allows."
                maxLength: 253
                type: string
              confirmUUID:
                description: "The machine's UUID, typed by a person after the inspection: the consent to wipe it."
                maxLength: 64
                type: string
              credentialSecretRef:
                description: >-
                  Dial the machine with the talosconfig in this Secret of type
                  ichor.maesh.dev/talosconfig, key "talosconfig". Never changes.
                properties:
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              force:
                description: >-
                  Wipe even if etcd would lose quorum or the last control plane goes. Needs
                  confirmClusterName.
                type: boolean
              forceUngraceful:
                description: >-
                  Do not drain the machine or let it leave etcd first; for a control plane whose
                  cluster does not answer.
                type: boolean
            required:
            - address
            type: object
            x-kubernetes-validations:
            - message: "exactly one of credentialSecretRef and clusterCredentials: true is needed"
              rule: >-
                has(self.credentialSecretRef) != (has(self.clusterCredentials) &&
                self.clusterCredentials)
            - message: "clusterCredentials needs clusterRef: the cluster whose credentials are used"
              rule: "!(has(self.clusterCredentials) && self.clusterCredentials) || has(self.clusterRef)"
            - message: address cannot change after creation; create another MachineReclaim
              rule: self.address == oldSelf.address
            - message: >-
                clusterRef cannot be set, cleared or changed after creation; create another
                MachineReclaim
              rule: >-
                has(self.clusterRef) == has(oldSelf.clusterRef) && (!has(self.clusterRef) ||
                self.clusterRef == oldSelf.clusterRef)
            - message: >-
                clusterCredentials cannot be set, cleared or changed after creation; create
                another MachineReclaim
              rule: >-
                has(self.clusterCredentials) == has(oldSelf.clusterCredentials) &&
                (!has(self.clusterCredentials) || self.clusterCredentials == oldSelf.clusterCredentials)
            - message: >-
                credentialSecretRef cannot be set, cleared or changed after creation; create
                another MachineReclaim
              rule: >-
                has(self.credentialSecretRef) == has(oldSelf.credentialSecretRef) &&
                (!has(self.credentialSecretRef) || self.credentialSecretRef == oldSelf.credentialSecretRef)
          status:
            description: What Ichor saw and did for a reclaim.
            properties:
              completedAt:
                description: When it ended.
                format: date-time
                type: string
              conditions:
                description: "Conditions: \"Waiting\", \"UUIDMismatch\", \"Overdue\", \"Complete\"."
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
              inspection:
                description: What the machine said it is, and what a reset would do.
                properties:
                  bootID:
                    description: Boot ID.
                    maxLength: 64
                    type: string
                  clusterID:
                    description: Cluster ID the machine carries.
                    maxLength: 128
                    type: string
                  clusterName:
                    description: Cluster name the machine carries.
                    maxLength: 253
                    type: string
                  clusterNameNeeded:
                    description: >-
                      The cluster name that a person has to type as well into confirmClusterName,
                      because only force allows this wipe.
                    maxLength: 253
                    type: string
                  etcdMemberID:
                    description: The etcd member of this machine, as lower-case hex.
                    maxLength: 32
                    type: string
                  etcdMembers:
                    description: Members of etcd, with their health.
                    items:
                      description: A member of etcd.
                      properties:
                        healthy:
                          default: false
                          description: Whether it answered and had no error; unknown counts as false.
                          type: boolean
                        hostname:
                          description: Host name of the member; empty while it joins.
                          maxLength: 253
                          type: string
                        id:
                          description: Member ID as lower-case hex.
                          maxLength: 32
                          type: string
                        learner:
                          default: false
                          description: "Whether it only learns: it does not vote."
                          type: boolean
                      required:
                      - id
                      type: object
                    maxItems: 32
                    type: array
                  hostname:
                    description: Host name.
                    maxLength: 253
                    type: string
                  identity:
                    description: SMBIOS UUID, serial and MACs.
                    properties:
                      macs:
                        description: Permanent MAC addresses of the physical links, lower case with colons, sorted.
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 64
                        type: array
                      serial:
                        description: Serial number of the board or chassis; empty where the vendor left it so.
                        maxLength: 256
                        type: string
                      uuid:
                        description: SMBIOS system UUID, lower case.
                        maxLength: 36
                        type: string
                    required:
                    - uuid
                    type: object
                  inspectedAt:
                    description: When the machine was read.
                    format: date-time
                    type: string
                  kept:
                    description: Volumes and disks that the reset leaves as they are.
                    items:
                      description: A volume or disk of a machine.
                      properties:
                        description:
                          description: What it is, in words.
                          maxLength: 256
                          type: string
                        name:
                          description: Name of the volume or path of the disk.
                          maxLength: 256
                          type: string
                        size:
                          description: Size in bytes, where it is known.
                          format: int64
                          type: integer
                      required:
                      - name
                      type: object
                    maxItems: 256
                    type: array
                  managedCluster:
                    description: "The TalosCluster the machine belongs to: its certificate verified with that cluster's CA."
                    maxLength: 253
                    type: string
                  manufacturer:
                    description: Manufacturer of the board.
                    maxLength: 256
                    type: string
                  node:
                    description: The Kubernetes Node of the machine's host name.
                    properties:
                      matches:
                        description: Whether its system UUID is the machine's; only then it will be deleted.
                        type: boolean
                      name:
                        description: Name of the Node.
                        maxLength: 253
                        type: string
                    required:
                    - matches
                    - name
                    type: object
                  product:
                    description: Product name of the board.
                    maxLength: 256
                    type: string
                  refusals:
                    description: Why it may not be wiped as asked; empty when it may.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 32
                    type: array
                  role:
                    description: What a machine is in its cluster.
                    enum:
                    - controlplane
                    - worker
                    type: string
                  stage:
                    description: Stage that Talos reports.
                    maxLength: 32
                    type: string
                  talosVersion:
                    description: Talos version.
                    maxLength: 64
                    type: string
                  warnings:
                    description: What is legal and probably not meant.
                    items:
                      maxLength: 1024
                      type: string
                    maxItems: 32
                    type: array
                  wiped:
                    description: Volumes that the reset wipes.
                    items:
                      maxLength: 256
                      type: string
                    maxItems: 32
                    type: array
                required:
                - identity
                type: object
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              phase:
                default: Pending
                description: How far the reclaim has come.
                enum:
                - Pending
                - Inspecting
                - AwaitingConfirmation
                - Resetting
                - AwaitingMaintenance
                - Done
                - Refused
                - Failed
                type: string
              progress:
                description: What was seen of the machine after the record.
                properties:
                  memberGoneAt:
                    description: When its etcd member was seen gone from the list of the others.
                    format: date-time
                    type: string
                  returnedAddress:
                    description: Address where it came back, when that is not spec.address.
                    maxLength: 64
                    type: string
                  returnedAt:
                    description: When it was seen in maintenance mode.
                    format: date-time
                    type: string
                  stoppedAt:
                    description: When the machine was first seen resetting or not answering.
                    format: date-time
                    type: string
                type: object
              reset:
                description: >-
                  The reset, recorded before it was sent; a record that is found is never sent
                  again.
                properties:
                  acceptedAt:
                    description: When Talos answered the request; absent when the answer was not seen.
                    format: date-time
                    type: string
                  bootID:
                    description: Boot ID at the time of the record.
                    maxLength: 64
                    type: string
                  graceful:
                    description: Whether the machine drains and leaves etcd first.
                    type: boolean
                  identity:
                    description: The machine that the reset is for.
                    properties:
                      macs:
                        description: Permanent MAC addresses of the physical links, lower case with colons, sorted.
                        items:
                          maxLength: 64
                          type: string
                        maxItems: 64
                        type: array
                      serial:
                        description: Serial number of the board or chassis; empty where the vendor left it so.
                        maxLength: 256
                        type: string
                      uuid:
                        description: SMBIOS system UUID, lower case.
                        maxLength: 36
                        type: string
                    required:
                    - uuid
                    type: object
                  recordedAt:
                    description: When the record was written.
                    format: date-time
                    type: string
                required:
                - graceful
                - identity
                type: object
              result:
                description: How it ended, in one line.
                maxLength: 2048
                type: string
            type: object
        required:
        - spec
        title: MachineReclaim
        type: object
    served: true
    storage: true
    subresources:
      status: {}
