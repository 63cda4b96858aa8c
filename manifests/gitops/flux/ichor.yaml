# Installs Ichor from the chart that you have pushed (docs/guides/install.md). Replace registry.internal.
apiVersion: v1
kind: Namespace
metadata:
  name: ichor-system
  labels:
    pod-security.kubernetes.io/enforce: restricted
  annotations:
    # It holds the keys of your clusters, so it outlives this file.
    kustomize.toolkit.fluxcd.io/prune: disabled
---
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata:
  name: ichor
  namespace: ichor-system
spec:
  interval: 1h
  url: oci://registry.internal/charts/ichor
  ref: {tag: 0.13.0}
  layerSelector:
    mediaType: application/vnd.cncf.helm.chart.content.v1.tar+gzip
    operation: copy
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: ichor
  namespace: ichor-system
spec:
  interval: 1h
  chartRef: {kind: OCIRepository, name: ichor}
  values:
    image: {repository: registry.internal/ichor}
