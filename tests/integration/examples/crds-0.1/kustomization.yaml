# The CRDs as version 0.1.0 had them, for the test of an upgrade.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- machinereclaims.yaml
- talosclusters.yaml
- talosmachines.yaml
