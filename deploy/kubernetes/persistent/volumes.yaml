apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bellwether
  namespace: bellwether
spec:
  template:
    spec:
      # 3 s until no service lists the pod, 10 s to drain (`drain_timeout_ms`), 30 s for copies (`copy_timeout_ms`), 15 s for
      # the clients, and a reserve.
      terminationGracePeriodSeconds: 60
      securityContext:
        # Otherwise the kubelet visits every file of the volume before each start.
        fsGroupChangePolicy: OnRootMismatch
      containers:
        - name: bellwether
          env:
            - name: BELLWETHER_DRAIN_TIMEOUT_MS
              $patch: delete
      volumes:
        - name: data
          $patch: delete
  # Kubernetes does not allow changing this after the installation. Without `storageClassName`, the cluster's default is used.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # Must hold two and a half times the node's streams and copies of streams, and 1.9 GB of other messages.
            storage: 10Gi
