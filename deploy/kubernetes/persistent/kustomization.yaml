# Another name for ../statefulset, to which installations and their own kustomizations refer.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../statefulset
