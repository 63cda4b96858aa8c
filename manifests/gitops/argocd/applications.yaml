# Replace registry.internal and git.example.com. Neither Application has the finalizer of Argo CD, so deleting one deletes nothing else.
# They need Argo CD 3.2 or later, and the health.yaml of the same release of Ichor.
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
    targetRevision: 0.13.0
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
    # Remove this field if the folder has a kustomization. With it, Argo CD does not run kustomize.
    directory:
      # Otherwise, a patch that moves into a subfolder is pruned.
      recurse: true
      # Argo CD cannot decrypt these files.
      exclude: "*.sops.yaml"
  destination: {name: in-cluster, namespace: ichor-system}
  syncPolicy:
    # Without pruning, a renamed patch would exist twice.
    automated: {prune: true, selfHeal: true}
    # Each attempt takes the newest commit, so a revert does not wait. The pause must stay well below Ichor's quiet time of 15 seconds.
    retry: {limit: 120, refresh: true, backoff: {duration: 5s, factor: 1}}
    syncOptions:
    - ServerSideApply=true
    # Nothing is pruned if an object is refused.
    - PruneLast=true
    # A Degraded object fails the attempt that applies it. The next attempt skips it, and prunes.
    - ApplyOutOfSyncOnly=true
    # Otherwise, a deletion waits for kube-controller-manager, which the reverted patch may have broken.
    - PrunePropagationPolicy=background
