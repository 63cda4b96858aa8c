# Restricts the ports of the controller's connections. Addresses are not restricted, because machines and API servers may be anywhere.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: ichor-controller
  namespace: ichor-system
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: ichor
      app.kubernetes.io/component: controller
  policyTypes: [Ingress, Egress]
  ingress:
  - ports:
    - {port: webhook, protocol: TCP} # the API servers; docs/guides/restrict-webhook.md has a patch to restrict their addresses
  - ports:
    - {port: admin, protocol: TCP} # probes and metrics
  egress: # --backup-egress-ports in deployment.yaml repeats the ports other than 53
  - ports:
    - {port: 53, protocol: UDP}
    - {port: 53, protocol: TCP}
    - {port: 443, protocol: TCP} # API servers
    - {port: 6443, protocol: TCP}
    - {port: 50000, protocol: TCP} # machines
