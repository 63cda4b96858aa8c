# Shuts down the whole cluster: first drains and stops the workers, then all control planes at once. The operation
# completes after a person has powered on every machine. Delete it to stop waiting for machines that do not return.
# Remove this file first, or the next kubectl apply shuts the cluster down again.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata:
  name: shutdown-prod
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  kind: shutdown
  # With a deadline, nothing is drained, and every machine is asked within this time:
  # shutdown: {within: 3m}
