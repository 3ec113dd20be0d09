# `kubectl apply` prints the name of this object. ../persistent leaves it out.
apiVersion: v1
kind: ConfigMap
metadata:
  name: bellwether-warning-no-volumes
  namespace: bellwether
data:
  warning: |
    These pods have no volumes. Streams, buckets, processes and messages on disk are deleted with their pods, and streams do not fail over.
    For a new installation, apply deploy/kubernetes/persistent. For a running one, see "Add volumes" in crates/manual/operations/kubernetes.md.
