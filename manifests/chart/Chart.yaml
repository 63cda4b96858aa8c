apiVersion: v2
name: ichor
description: Manages Talos Linux clusters from Kubernetes objects. Admission webhook and controllers.
type: application
version: 0.13.0
appVersion: v0.13.0
kubeVersion: ">=1.31.0-0"
