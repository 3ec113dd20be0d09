apiVersion: v2
name: bellwether
description: A mesh for cluster-wide events; publish on any node, receive on every node
type: application
version: 0.10.0
appVersion: 0.10.0
# The preStop hook `sleep` of the pods needs Kubernetes 1.30.
kubeVersion: ">=1.30.0-0"
