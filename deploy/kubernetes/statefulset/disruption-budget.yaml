# Maintenance stops only one node at a time, so that its peers have its messages, and streams keep a majority. A DaemonSet needs no
# budget: `kubectl drain` does not evict its pods, and `maxUnavailable` does not support them.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: bellwether
  namespace: bellwether
spec:
  maxUnavailable: 1
  # Otherwise pods that are not ready, such as those that wait for a secret, would block the maintenance of their hosts.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: bellwether
