# Takes an encrypted snapshot of etcd every night and stores it in an S3 bucket. To request an additional snapshot:
#
#   kubectl annotate talosetcdbackup nightly -n ichor-system ichor.maesh.dev/backup-now=true
#
# To store the credentials:
#
#   kubectl create secret generic backup-s3 -n ichor-system --from-literal=accessKeyID=... --from-literal=secretAccessKey=...
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosEtcdBackup
metadata:
  name: nightly
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  schedule: "15 3 * * *"
  timeZone: Europe/Berlin
  # A snapshot is deleted if it exceeds both limits.
  retention:
    count: 14
    maxAge: 720h
  destination:
    s3:
      endpoint: https://s3.example.com
      bucket: etcd-snapshots
      prefix: prod/
      region: eu-central-1
      credentialsSecretRef:
        name: backup-s3
  # Public keys only. A restore requires one of the identities, which Ichor does not have. To store plain snapshots, set noEncryption: true instead.
  encryption:
    recipients:
    - age1replacewithyourpublickey # the output of: age-keygen -y key.txt
---
# The same every six hours, to a volume in Ichor's own cluster. The chart value backups.claims must list the PVC.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosEtcdBackup
metadata:
  name: six-hourly
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  schedule: "0 */6 * * mon-fri"
  retention:
    count: 8
  destination:
    volume:
      claimName: etcd-snapshots
      path: prod
  encryption:
    recipients:
    - age1replacewithyourpublickey # the output of: age-keygen -y key.txt
