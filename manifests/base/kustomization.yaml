# All resources that Ichor requires in a cluster: kubectl apply -k manifests/base
# They can be applied again at any time, because they do not contain anything that the controller writes (caBundle,
# Secrets, status).
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
- namespace.yaml
- ../../crds/yaml
- rbac/controller.yaml
- rbac/people.yaml
- admission/approve-policy.yaml
- admission/wipe-policy.yaml
- admission/bundle-policy.yaml
- admission/copy-policy.yaml
- admission/used-secret-policy.yaml
- admission/requester-policy.yaml
- admission/reclaim-policy.yaml
- admission/status-policy.yaml
- admission/owner-policy.yaml
- admission/delete-policy.yaml
- admission/secret-policy.yaml
- admission/webhooks.yaml
- networkpolicy.yaml
- service.yaml
- deployment.yaml
labels:
- pairs:
    app.kubernetes.io/name: ichor
