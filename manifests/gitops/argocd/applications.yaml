# Replace registry.internal and git.example.com. Neither Application has the finalizer of Argo CD, so deleting one deletes nothing else.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: ichor
  namespace: argocd
spec:
  project: default
  source:
    repoURL: registry.internal/charts
    chart: ichor
    targetRevision: 0.6.0
    helm:
      valuesObject:
        image: {repository: registry.internal/ichor}
  destination: {name: in-cluster, namespace: ichor-system}
  syncPolicy:
    automated: {prune: true, selfHeal: true}
    managedNamespaceMetadata:
      labels: {pod-security.kubernetes.io/enforce: restricted}
    syncOptions: [CreateNamespace=true, ServerSideApply=true]
---
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: talos-prod
  namespace: argocd
spec:
  project: default
  source:
    repoURL: https://git.example.com/infrastructure.git
    path: talos/prod
    targetRevision: main
    # Argo CD cannot decrypt these files.
    directory: {exclude: "*.sops.yaml"}
  destination: {name: in-cluster, namespace: ichor-system}
  syncPolicy:
    # Without pruning, a renamed patch would exist twice.
    automated: {prune: true, selfHeal: true}
    # The first attempts fail until Ichor runs.
    retry: {limit: 10, backoff: {duration: 30s, maxDuration: 5m}}
    syncOptions: [ServerSideApply=true]
