apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bellwether
  namespace: bellwether
spec:
  template:
    spec:
      securityContext:
        # Otherwise the kubelet visits every file of the volume before each start.
        fsGroupChangePolicy: OnRootMismatch
      containers:
        - name: bellwether
          env:
            - name: BELLWETHER_STREAM_VOTES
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
            # Must hold two and a half times the node's streams and copies of streams, and 1.6 GB of other messages.
            storage: 10Gi
