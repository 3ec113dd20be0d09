# The objects that all workloads need. Do not apply this folder itself, but one of the workloads: `kubectl apply -k
# deploy/kubernetes/persistent`, `daemonset` or `statefulset`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - config.yaml
  - services.yaml
  - network-policy.yaml
  - warning.yaml
