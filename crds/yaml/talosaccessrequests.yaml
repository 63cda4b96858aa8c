apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: talosaccessrequests.ichor.maesh.dev
spec:
  group: ichor.maesh.dev
  names:
    categories:
    - ichor
    kind: TalosAccessRequest
    plural: talosaccessrequests
    shortNames:
    - tar
    singular: talosaccessrequest
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.role
      name: Role
      type: string
    - jsonPath: .metadata.annotations.ichor\.maesh\.dev/requested-by
      name: Requester
      type: string
    - jsonPath: .spec.approval
      name: Approval
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .spec.reason
      name: Reason
      priority: 1
      type: string
    - jsonPath: .status.expiresAt
      name: Expires
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A request for access to the Talos API of a cluster. After another person with
          the RBAC verb "approve" approves the request, Ichor signs a client certificate.
          The private key stays with the requester. Talos cannot revoke the certificate. A
          request that is not signed within 7 days expires.
        properties:
          spec:
            description: A request for access to the Talos API of a cluster.
            properties:
              approval:
                default: Pending
                description: "Decision about the request: Pending (default), Approved or Denied. A decision cannot be changed. Deciding requires the RBAC verb \"approve\", and requesters cannot decide their own requests."
                enum:
                - Pending
                - Approved
                - Denied
                type: string
                x-kubernetes-validations:
                - message: must be Pending on create; another person approves or denies the request
                  optionalOldSelf: true
                  rule: oldSelf.hasValue() || self == 'Pending'
              clusterRef:
                description: Cluster to access. Immutable.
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
              csr:
                description: >-
                  Certificate signing request in PEM, of which only the public key is used.
                  Immutable.
                maxLength: 16384
                type: string
              duration:
                description: Validity of the certificate, from 10m to 168h, such as 8h. Immutable.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: >-
                    must be a duration from 10m to 168h in days, hours, minutes and seconds, such
                    as 8h
                  rule: "self.matches('^(([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?|[0-9]{1,6}[.][0-9]{1,2}h|[0-9]{1,6}[.][0-9]m)$') && self != '' && [(self.contains('d') ? int(self.substring(0, self.indexOf('d'))) * 86400 : 0) + (self.endsWith('d') ? 0 : duration(self.substring(self.indexOf('d') + 1)).getSeconds())].all(s, s >= duration('10m').getSeconds() && s <= duration('168h').getSeconds())"
              inspect:
                description: >-
                  Asks for a read-only certificate that needs no approval. The requester needs
                  the RBAC verb "inspect" on the TalosCluster. The role must be os:reader, and the
                  duration 10m to 60m, or 1h. Immutable.
                type: boolean
              reason:
                description: Reason for the access, for the approver. Immutable.
                maxLength: 1024
                type: string
                x-kubernetes-validations:
                - message: must say why you need access
                  rule: self.trim() != ''
              role:
                description: "Role in the Talos API: os:reader, os:operator or os:admin. Immutable."
                enum:
                - os:reader
                - os:operator
                - os:admin
                type: string
            required:
            - clusterRef
            - csr
            - duration
            - reason
            - role
            type: object
            x-kubernetes-validations:
            - fieldPath: .csr
              message: >-
                must be one certificate signing request in PEM (-----BEGIN CERTIFICATE
                REQUEST-----), not a private key
              rule: "!has(self.csr) || (self.csr.trim().startsWith('-----BEGIN CERTIFICATE REQUEST-----') && !self.csr.contains('PRIVATE KEY'))"
            - message: only approval can change after creation; create another TalosAccessRequest
              rule: >-
                self.clusterRef == oldSelf.clusterRef && self.role == oldSelf.role &&
                self.reason == oldSelf.reason && self.duration == oldSelf.duration && self.csr ==
                oldSelf.csr
            - fieldPath: .approval
              message: a decision is final; create another TalosAccessRequest
              rule: self.approval == oldSelf.approval || oldSelf.approval == 'Pending'
            - message: only approval can change after creation; create another TalosAccessRequest
              rule: (has(self.inspect) && self.inspect) == (has(oldSelf.inspect) && oldSelf.inspect)
            - fieldPath: .inspect
              message: >-
                requires the role os:reader, and a duration of 10m to 60m or 1h; for more,
                leave it out and ask for an approval
              rule: "!has(self.inspect) || !self.inspect || (self.role == 'os:reader' && self.duration.matches('^(1h|60m|[1-5][0-9]m)$'))"
          status:
            description: Observed state of a request.
            properties:
              ca:
                description: CA certificate of the cluster's Talos API in PEM.
                maxLength: 32768
                type: string
              certificate:
                description: The signed certificate in PEM.
                maxLength: 16384
                type: string
              conditions:
                description: Conditions. "Ready" is true while there is a valid certificate.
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
              endpoints:
                description: Addresses of the cluster's control planes, for the talosconfig.
                items:
                  maxLength: 64
                  type: string
                maxItems: 16
                type: array
              expiresAt:
                description: Time when the certificate expires.
                format: date-time
                type: string
              issuedAt:
                description: Time when the certificate was signed.
                format: date-time
                type: string
              observedGeneration:
                description: Generation of the spec that was last processed.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: TalosAccessRequest
        type: object
    served: true
    storage: true
    subresources:
      status: {}
