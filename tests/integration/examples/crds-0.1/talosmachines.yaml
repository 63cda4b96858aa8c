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
    - jsonPath: .spec.hostname
      name: Hostname
      type: string
    - jsonPath: .spec.role
      name: Role
      type: string
    - jsonPath: .spec.endpoint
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
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A machine, named by its lower-case SMBIOS UUID. It does nothing until a person
          approves it.
        properties:
          spec:
            description: A machine, named by its lower-case SMBIOS UUID.
            properties:
              approval:
                description: "Whether a person let the machine in: Pending, Approved or Rejected."
                enum:
                - Pending
                - Approved
                - Rejected
                type: string
              clusterRef:
                description: Cluster the machine belongs to.
                properties:
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              driftPolicy:
                description: What to do about drift.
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
                description: Host name; also the name of its Kubernetes Node.
                maxLength: 253
                type: string
              identity:
                description: "SMBIOS UUID, serial and MACs: together they are the machine. Never changes."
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
                x-kubernetes-validations:
                - message: "the identity of a machine cannot change: another identity is another machine"
                  rule: self == oldSelf
              install:
                description: Disk to install to.
                properties:
                  disk:
                    description: Path of the disk, such as /dev/sda.
                    maxLength: 256
                    type: string
                  diskSelector:
                    additionalProperties:
                      type: string
                    description: "Talos disk selector: match expressions by name, such as {\"size\": \">= 100GB\"}."
                    maxProperties: 16
                    type: object
                type: object
                x-kubernetes-validations:
                - message: exactly one of disk and diskSelector is needed
                  rule: has(self.disk) != has(self.diskSelector)
              labels:
                additionalProperties:
                  type: string
                description: Labels of the Kubernetes Node.
                maxProperties: 64
                type: object
              maintenanceFingerprint:
                description: "Fingerprint of the maintenance certificate the approver saw: base64 of the SHA-256 of its public key info."
                maxLength: 64
                type: string
              network:
                description: Link and addresses.
                properties:
                  addresses:
                    description: Static addresses in CIDR notation.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 16
                    type: array
                  addressing:
                    description: How a link gets its address.
                    enum:
                    - dhcp4
                    - static
                    type: string
                  interface:
                    description: Link to configure, by its permanent MAC address.
                    maxLength: 64
                    type: string
                  routes:
                    description: Static routes.
                    items:
                      description: A static route.
                      properties:
                        gateway:
                          description: Gateway.
                          maxLength: 64
                          type: string
                        network:
                          description: Destination network; absent for the default route.
                          maxLength: 64
                          type: string
                      required:
                      - gateway
                      type: object
                    maxItems: 16
                    type: array
                type: object
              role:
                description: What a machine is in its cluster.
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
                      description: NoSchedule, PreferNoSchedule or NoExecute.
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                      - message: must be NoSchedule, PreferNoSchedule or NoExecute
                        rule: self in ['NoSchedule', 'PreferNoSchedule', 'NoExecute']
                    key:
                      description: Key of the taint.
                      maxLength: 316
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
              upgradeHold:
                description: Why upgrades leave this machine alone; empty or absent for no hold.
                maxLength: 256
                type: string
            required:
            - approval
            - identity
            type: object
            x-kubernetes-validations:
            - message: an approved machine needs role and clusterRef
              rule: self.approval != 'Approved' || (has(self.role) && has(self.clusterRef))
          status:
            description: What Ichor knows of a machine.
            properties:
              appliedAt:
                description: When a configuration was applied last.
                format: date-time
                type: string
              appliedHash:
                description: Hash of the configuration applied last.
                maxLength: 128
                type: string
              bootID:
                description: Boot ID seen last.
                maxLength: 64
                type: string
              conditions:
                description: "Conditions: \"Ready\" and \"Removal\"."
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
              configHash:
                description: Hash of the configuration rendered for the machine.
                maxLength: 128
                type: string
              maintenanceFingerprint:
                description: Fingerprint of the maintenance certificate as seen now.
                maxLength: 64
                type: string
              nodeName:
                description: Name of its Kubernetes Node.
                maxLength: 253
                type: string
              observedEndpoint:
                description: Address where the machine was seen in place of spec.endpoint (record 0086).
                maxLength: 64
                type: string
              observedEndpointFor:
                description: The spec.endpoint that observedEndpoint replaces.
                maxLength: 64
                type: string
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              stage:
                description: Stage that Talos reports.
                maxLength: 32
                type: string
              talosVersion:
                description: Talos version seen last.
                maxLength: 64
                type: string
            type: object
        required:
        - spec
        title: TalosMachine
        type: object
        x-kubernetes-validations:
        - message: "a TalosMachine is named by its lower-case SMBIOS UUID: metadata.name and spec.identity.uuid must be equal"
          rule: self.spec.identity.uuid == self.metadata.name
    served: true
    storage: true
    subresources:
      status: {}
