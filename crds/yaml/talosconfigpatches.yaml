apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: talosconfigpatches.ichor.maesh.dev
spec:
  group: ichor.maesh.dev
  names:
    categories:
    - ichor
    kind: TalosConfigPatch
    plural: talosconfigpatches
    shortNames:
    - tcp
    singular: talosconfigpatch
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.priority
      name: Priority
      type: integer
    - jsonPath: .spec.target.role
      name: Role
      type: string
    - jsonPath: .status.machines
      name: Machines
      type: integer
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - jsonPath: .status.configuredMachines
      name: Configured
      type: integer
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A patch of the machine configuration that Ichor renders for the target machines of a cluster. Patches are applied by priority, then by name. A patch can give root access to these machines. It has no effect unless the TalosCluster has bootstrap: true or manage: true."
        properties:
          spec:
            description: A patch of the rendered machine configuration.
            properties:
              clusterRef:
                description: Cluster of the machines. Immutable.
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
              contract:
                description: >-
                  Talos release whose configuration format the patch is written in, such as
                  v1.14. If absent, the patch is used with any format. If set, admission validates the
                  patch against this format, and workers skip the patch's documents that are only
                  for control planes. While the cluster's spec.versionContract has another value, the
                  target machines keep their current configuration.
                maxLength: 16
                type: string
                x-kubernetes-validations:
                - message: must be a contract such as v1.14
                  rule: self.matches('^v[0-9]+[.][0-9]+$')
              patch:
                description: "Patch as text: a strategic merge patch of Talos (with one or more YAML documents) or an RFC 6902 JSON patch. Patches over 200 kB require \"kubectl apply --server-side\"."
                maxLength: 524288
                minLength: 1
                type: string
              priority:
                default: 0
                description: >-
                  Priority of the patch. Patches with a lower priority are applied first, so
                  those with a higher one override them. Patches with the same priority are applied by
                  name.
                format: int32
                maximum: 1000.0
                minimum: -1000.0
                type: integer
              secretRef:
                description: >-
                  Secret that holds the text of the patch, instead of spec.patch. Use a Secret
                  for passwords and keys, because Ichor never shows values from it. The caller must
                  be allowed to read the Secret.
                properties:
                  key:
                    default: patch
                    description: Key of the patch in the Secret.
                    maxLength: 253
                    minLength: 1
                    pattern: ^[-._a-zA-Z0-9]+$
                    type: string
                  name:
                    description: Name of the Secret, in the same namespace.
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
              target:
                description: Machines of the cluster to patch. If absent, all of them.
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
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - fieldPath: .clusterRef
              message: clusterRef cannot change after creation; create another TalosConfigPatch
              rule: self.clusterRef == oldSelf.clusterRef
            - message: exactly one of patch and secretRef is required
              rule: has(self.patch) != has(self.secretRef)
          status:
            description: Observed state of a patch.
            properties:
              appliedMachines:
                description: >-
                  Number of target machines that are ready, and whose applied configuration
                  contains the current patch.
                format: int32
                type: integer
              conditions:
                description: Conditions. "Ready" is true if every target machine has the patch.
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
              configuredMachines:
                description: >-
                  Number of target machines that run the current patch, whether they are ready or
                  not.
                format: int32
                type: integer
              hasWorked:
                description: >-
                  Whether the target machines have stayed healthy with the current spec. From
                  then on, "Ready" does not depend on their health.
                type: boolean
              lastWorkingPatch:
                description: >-
                  Last spec.patch that has worked, to undo an edit. Absent if that text has a
                  credential or exceeds 64 KiB, and with spec.secretRef.
                maxLength: 65536
                type: string
              machines:
                description: Number of approved machines that match the target.
                format: int32
                type: integer
              observedGeneration:
                description: Generation of the spec that was last processed.
                format: int64
                type: integer
              secretVersion:
                description: Resource version of the Secret in spec.secretRef when Ichor last read it.
                maxLength: 128
                type: string
            type: object
        required:
        - spec
        title: TalosConfigPatch
        type: object
    served: true
    storage: true
    subresources:
      status: {}
