# `kubectl apply` prints the name of this object.
apiVersion: v1
kind: ConfigMap
metadata:
  name: bellwether-warning-no-volumes
  namespace: bellwether
data:
  warning: |
    These pods have no volumes. Streams, buckets and processes outlast a rollout only if they have copies, which needs three pods and an
    image from 0.4 on. They are lost if all pods stop. Jobs of plain topics and other messages on disk are deleted with their pod.
    For volumes, install deploy/kubernetes/statefulset instead.
