apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: talosetcdbackups.ichor.maesh.dev
spec:
  group: ichor.maesh.dev
  names:
    categories:
    - ichor
    kind: TalosEtcdBackup
    plural: talosetcdbackups
    shortNames:
    - teb
    singular: talosetcdbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .spec.suspend
      name: Suspend
      type: boolean
    - jsonPath: .status.lastSuccessfulTime
      name: Last Success
      type: date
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
        description: >-
          Scheduled snapshots of a cluster's etcd, verified and stored in an S3 bucket or
          on a volume. The annotation ichor.maesh.dev/backup-now=true requests an
          additional snapshot.
        properties:
          spec:
            description: Scheduled snapshots of a cluster's etcd.
            properties:
              clusterRef:
                description: Cluster to back up. Immutable.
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
              destination:
                description: "Destination of the snapshots: an S3 bucket or a volume."
                properties:
                  s3:
                    description: Bucket of an S3 service.
                    properties:
                      bucket:
                        description: Name of the bucket.
                        maxLength: 63
                        type: string
                        x-kubernetes-validations:
                        - message: "must be the name of a bucket: 3 to 63 lower-case letters, digits, dots and dashes"
                          rule: self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')
                      caBundle:
                        description: CA certificates in PEM to verify the service. Defaults to the public CAs.
                        maxLength: 65536
                        type: string
                      credentialsSecretRef:
                        description: >-
                          Secret in the same namespace with the keys "accessKeyID" and "secretAccessKey".
                          Temporary credentials also need "sessionToken".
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
                      endpoint:
                        description: URL of the service, such as https://s3.eu-central-1.example.com.
                        maxLength: 512
                        type: string
                        x-kubernetes-validations:
                        - message: must be the URL of the service without a path, such as https://s3.example.com
                          rule: >-
                            isURL(self) && url(self).getScheme() in ['https', 'http'] &&
                            url(self).getEscapedPath() in ['', '/']
                      pathStyle:
                        description: >-
                          Puts the bucket name into the path of URLs instead of the host name. Many
                          services other than Amazon S3 require this. It is the default for a name with a dot
                          over HTTPS.
                        type: boolean
                      prefix:
                        description: >-
                          Prefix of snapshot names in the bucket, such as prod/. Defaults to the name of
                          the TalosEtcdBackup and a slash.
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a relative path of letters, digits, dots, dashes and underscores, such
                            as clusters/prod
                          rule: >-
                            self.matches('^[A-Za-z0-9_.=-]+(/[A-Za-z0-9_.=-]+)*/?$') &&
                            !self.matches('(^|/)[.][.]?(/|$)')
                      region:
                        description: Region for signing requests (default us-east-1).
                        maxLength: 64
                        minLength: 1
                        type: string
                    required:
                    - bucket
                    - credentialsSecretRef
                    - endpoint
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .caBundle
                      message: must be certificates in PEM (-----BEGIN CERTIFICATE-----), not a private key
                      rule: "!has(self.caBundle) || (self.caBundle.trim().startsWith('-----BEGIN CERTIFICATE-----') && !self.caBundle.contains('PRIVATE KEY'))"
                  volume:
                    description: Volume in Ichor's own cluster.
                    properties:
                      claimName:
                        description: >-
                          PersistentVolumeClaim in the same namespace. The chart value backups.claims
                          must list it.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        description: >-
                          Directory on the volume, such as prod. Defaults to the name of the
                          TalosEtcdBackup.
                        maxLength: 256
                        type: string
                        x-kubernetes-validations:
                        - message: >-
                            must be a relative path of letters, digits, dots, dashes and underscores, such
                            as clusters/prod
                          rule: >-
                            self.matches('^[A-Za-z0-9_.=-]+(/[A-Za-z0-9_.=-]+)*/?$') &&
                            !self.matches('(^|/)[.][.]?(/|$)')
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: exactly one of s3 and volume is required
                  rule: has(self.s3) != has(self.volume)
              encryption:
                description: >-
                  Encryption of snapshots before they are stored. A snapshot contains every
                  Secret of the cluster. A new backup requires this field or noEncryption.
                properties:
                  recipients:
                    description: >-
                      Public keys for the encryption tool age, such as age1...; any of the matching
                      private keys (identities) can decrypt a snapshot. Ichor does not have a private
                      key.
                    items:
                      maxLength: 4096
                      type: string
                    maxItems: 16
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: set
                    x-kubernetes-validations:
                    - message: >-
                        must be public keys of age, such as age1...; keep identities
                        (AGE-SECRET-KEY-...) private
                      rule: self.all(key, key.matches('^age1[0-9a-z]+$'))
                required:
                - recipients
                type: object
              noEncryption:
                description: >-
                  Stores the snapshots unencrypted. Ichor then does not store the secrets bundle
                  with them, so a restore after a full loss needs your own copy of it.
                type: boolean
              retention:
                description: Number and age of snapshots to keep. If absent, all snapshots are kept.
                properties:
                  count:
                    description: Number of newest snapshots that are always kept.
                    format: int32
                    maximum: 500.0
                    minimum: 1.0
                    type: integer
                  maxAge:
                    description: Age up to which snapshots are always kept, such as 30d.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: >-
                        must be a duration from 1h to 87600h in days, hours, minutes and seconds, such
                        as 30d
                      rule: "self.matches('^(([0-9]{1,4}d)?([0-9]{1,6}h)?([0-9]{1,6}m)?([0-9]{1,6}s)?|[0-9]{1,6}[.][0-9]{1,2}h|[0-9]{1,6}[.][0-9]m)$') && self != '' && [(self.contains('d') ? int(self.substring(0, self.indexOf('d'))) * 86400 : 0) + (self.endsWith('d') ? 0 : duration(self.substring(self.indexOf('d') + 1)).getSeconds())].all(s, s >= duration('1h').getSeconds() && s <= duration('87600h').getSeconds())"
                type: object
                x-kubernetes-validations:
                - message: retention requires count, maxAge or both; remove it to keep every snapshot
                  rule: has(self.count) || has(self.maxAge)
              schedule:
                description: "Schedule of snapshots in the five fields of cron: minute, hour, day of month, month, day of week, such as \"0 3 * * *\". The other forms of a CronJob work too, such as @daily."
                maxLength: 128
                type: string
              suspend:
                description: Suspends scheduled snapshots.
                type: boolean
              timeZone:
                description: Time zone of the schedule, such as Europe/Berlin (default Etc/UTC).
                maxLength: 64
                type: string
                x-kubernetes-validations:
                - message: must be a time zone such as Europe/Berlin or Etc/UTC
                  rule: >-
                    self.matches('^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$') && self.lowerAscii() !=
                    'local'
            required:
            - clusterRef
            - destination
            - schedule
            type: object
            x-kubernetes-validations:
            - fieldPath: .clusterRef
              message: clusterRef cannot change after creation; create another TalosEtcdBackup
              rule: self.clusterRef == oldSelf.clusterRef
            - message: "an endpoint without https requires encryption: a snapshot contains every Secret of the cluster"
              rule: "!has(self.destination.s3) || has(self.encryption) || self.destination.s3.endpoint.startsWith('https://')"
            - message: "noEncryption: true contradicts encryption; remove one of them"
              rule: "!has(self.encryption) || !has(self.noEncryption) || !self.noEncryption"
          status:
            description: Observed state of the snapshots.
            properties:
              active:
                description: Snapshot in progress.
                properties:
                  cause:
                    default: Schedule
                    description: "What started the snapshot: Schedule (spec.schedule, or a destination without a snapshot) or Request (the annotation ichor.maesh.dev/backup-now)."
                    enum:
                    - Schedule
                    - Request
                    type: string
                  machine:
                    description: TalosMachine that the snapshot is read from.
                    maxLength: 253
                    type: string
                  name:
                    description: Name that the snapshot will have.
                    maxLength: 253
                    minLength: 1
                    type: string
                  startedAt:
                    description: Start time.
                    format: date-time
                    type: string
                required:
                - name
                type: object
              conditions:
                description: "Conditions: \"Ready\", \"Stale\" if the newest snapshot is older than twice the interval of the schedule, \"SnapshotMissing\" if the newest snapshot has vanished from the destination, and \"StoreInCluster\" if the destination would be lost with the cluster."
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
              lastScheduleTime:
                description: Last time in spec.schedule that Ichor has handled.
                format: date-time
                type: string
              lastSuccessfulTime:
                description: Time of the newest snapshot.
                format: date-time
                type: string
              location:
                description: >-
                  URL or path of the folder in which Ichor found the snapshots in
                  status.snapshots.
                maxLength: 1024
                type: string
              nextScheduleTime:
                description: Time of the next scheduled snapshot.
                format: date-time
                type: string
              observedGeneration:
                description: Generation of the spec that was last processed.
                format: int64
                type: integer
              snapshots:
                description: >-
                  Snapshots of this backup at the destination, the newest first. To restore a
                  snapshot, put its name into spec.etcdRestore.snapshot of a TalosOperation.
                items:
                  description: Verified snapshot.
                  properties:
                    clusterID:
                      description: ID of the cluster that the snapshot is from, as in its secrets bundle.
                      maxLength: 128
                      type: string
                    encrypted:
                      default: false
                      description: Whether the snapshot is encrypted with age.
                      type: boolean
                    encryptionKeyHash:
                      description: >-
                        SHA-256, as lower-case hex, of the key that Kubernetes encrypted its Secrets
                        with. A restore requires a secrets bundle with the same key; with another key,
                        Kubernetes could not read its Secrets.
                      maxLength: 64
                      type: string
                    hash:
                      description: Verified SHA-256 that etcd appended to the snapshot, as lower-case hex.
                      maxLength: 64
                      type: string
                    kubernetesVersion:
                      description: Kubernetes version of the cluster at the time of the snapshot.
                      maxLength: 64
                      type: string
                    lostInRestore:
                      description: >-
                        PVCs whose only copy a restore would wipe, as found when the snapshot was
                        taken. Absent if unknown. Only the newest snapshot has this list.
                      items:
                        maxLength: 317
                        type: string
                      maxItems: 128
                      type: array
                    machine:
                      description: TalosMachine that the snapshot was read from.
                      maxLength: 253
                      type: string
                    name:
                      description: Name of the snapshot.
                      maxLength: 253
                      minLength: 1
                      type: string
                    revision:
                      description: Revision of etcd in the snapshot.
                      format: int64
                      minimum: 0.0
                      type: integer
                    size:
                      description: Size in bytes, before encryption.
                      format: int64
                      minimum: 0.0
                      type: integer
                    takenAt:
                      description: Time of the snapshot.
                      format: date-time
                      type: string
                    talosVersion:
                      description: Talos version of the machine that the snapshot was read from.
                      maxLength: 64
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 512
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            type: object
        required:
        - spec
        title: TalosEtcdBackup
        type: object
    served: true
    storage: true
    subresources:
      status: {}
