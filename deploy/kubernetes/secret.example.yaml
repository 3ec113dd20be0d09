# The secrets that the pods need, in addition to `kubectl apply -k`. The commands in crates/manual/operations/installation.md create them without this file.
apiVersion: v1
kind: Secret
metadata:
  name: bellwether-secret
  namespace: bellwether
stringData:
  # The output of `bellwether secret new`, the same for all nodes. It is all that is needed to join the mesh. May contain several
  # secrets, one per line: the first is used for signing, all are accepted.
  secret: REPLACE-ME-by-what-bellwether-secret-new-prints
---
apiVersion: v1
kind: Secret
metadata:
  name: bellwether-door
  namespace: bellwether
type: kubernetes.io/tls
stringData:
  # A certificate for bellwether.bellwether.svc and the other names in base/config.yaml. cert-manager creates secrets in this format.
  tls.crt: REPLACE-ME
  tls.key: REPLACE-ME
