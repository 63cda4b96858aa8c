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
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "A Talos cluster that Ichor manages: where it is, which versions it runs and which secrets it is made from."
        properties:
          spec:
            description: A Talos cluster that Ichor manages.
            properties:
              allowSchedulingOnControlPlanes:
                description: Whether workloads may run on control planes.
                type: boolean
              certSANs:
                description: Further names and addresses of the Kubernetes API's certificate.
                items:
                  maxLength: 253
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: set
              controlPlane:
                description: Limits of the control plane.
                properties:
                  max:
                    description: Largest number of control planes (default 3).
                    format: int32
                    maximum: 9.0
                    minimum: 1.0
                    type: integer
                type: object
              discovery:
                description: Where new machines are looked for.
                properties:
                  addresses:
                    description: Addresses that are probed.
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
                    description: Networks whose addresses are probed, in CIDR notation.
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
                    description: Time between two rounds, such as 5m (default).
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 30s, such as 5m
                      rule: duration(self) >= duration('30s')
                type: object
              driftPolicy:
                description: What to do about drift.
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
              installImage:
                description: Installer image for new machines and upgrades.
                maxLength: 512
                type: string
              kubernetesAccess:
                description: "How Ichor reaches the cluster's Kubernetes API: \"self\" (it is the one Ichor runs in) or \"bundle\" (the endpoint, with an administrator's certificate made from the bundle)."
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
                  rule: self.matches('^v[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
              network:
                description: Pod and service networks.
                properties:
                  dnsDomain:
                    description: DNS domain of the cluster.
                    maxLength: 253
                    type: string
                  podCIDRs:
                    description: Networks of pods, in CIDR notation.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 4
                    type: array
                    x-kubernetes-validations:
                    - message: must be networks such as 10.244.0.0/16
                      rule: self.all(c, isCIDR(c))
                  serviceCIDRs:
                    description: Networks of services, in CIDR notation.
                    items:
                      maxLength: 64
                      type: string
                    maxItems: 4
                    type: array
                    x-kubernetes-validations:
                    - message: must be networks such as 10.96.0.0/12
                      rule: self.all(c, isCIDR(c))
                type: object
              rebootPolicy:
                description: Who reboots machines that need it.
                enum:
                - manual
                - rolling
                type: string
              secretsBundleRef:
                description: >-
                  Secret of this namespace whose key "bundle" holds the cluster's secrets in the
                  format of "talosctl gen secrets". Never changes.
                properties:
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: "the secrets bundle of a cluster cannot change: its machines are made from it"
                  rule: self == oldSelf
              talosVersion:
                description: Talos version the machines should run, such as v1.14.3.
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: must be a version such as v1.14.3
                  rule: self.matches('^v[0-9]+[.][0-9]+[.][0-9]+(-[0-9A-Za-z.-]+)?$')
              versionContract:
                description: >-
                  Talos version whose configuration is rendered, such as v1.14. Set once from
                  talosVersion, then changed only by an explicit edit.
                maxLength: 16
                type: string
                x-kubernetes-validations:
                - message: must be a contract such as v1.14
                  rule: self.matches('^v[0-9]+[.][0-9]+$')
            required:
            - endpoint
            - kubernetesAccess
            - kubernetesVersion
            - secretsBundleRef
            - talosVersion
            type: object
          status:
            description: What Ichor knows of a cluster.
            properties:
              clusterID:
                description: Cluster ID of the bundle.
                maxLength: 128
                type: string
              conditions:
                description: Conditions; "Ready" tells whether the cluster can be worked on.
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
                description: Approved control planes.
                format: int32
                type: integer
              machines:
                description: Approved machines.
                format: int32
                type: integer
              observedGeneration:
                description: Generation of the spec that this status describes.
                format: int64
                type: integer
              talosVersions:
                description: Talos versions seen on the machines.
                items:
                  maxLength: 64
                  type: string
                maxItems: 16
                type: array
            type: object
        required:
        - spec
        title: TalosCluster
        type: object
        x-kubernetes-validations:
        - message: "the name of a cluster has at most 63 characters: Leases and labels carry it"
          rule: size(self.metadata.name) <= 63
    served: true
    storage: true
    subresources:
      status: {}
