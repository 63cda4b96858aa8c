# Wipes one machine, which returns in maintenance mode, keeps its TalosMachine and is configured again. Requires verb
# "wipe" on talosmachines. Use kubectl create: an applied file never repeats a wipe.
apiVersion: ichor.maesh.dev/v1alpha1
kind: TalosOperation
metadata:
  name: reset-worker-7
  namespace: ichor-system
spec:
  clusterRef:
    name: prod
  kind: reset
  node:
    name: worker-7
    # Name of the machine, to confirm that it is wiped.
    confirm: worker-7
