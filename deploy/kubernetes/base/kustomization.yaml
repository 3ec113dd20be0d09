# The objects that all workloads need. Do not apply this folder itself, but one of the workloads: `kubectl apply -k
# deploy/kubernetes/statefulset` or `daemonset`.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - namespace.yaml
  - config.yaml
  - services.yaml
  - network-policy.yaml
