# Three nodes on any hosts, each with a volume, and a disruption budget: for streams, buckets and processes.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../statefulset
patches:
  - path: volumes.yaml
  - patch: |-
      $patch: delete
      apiVersion: v1
      kind: ConfigMap
      metadata:
        name: bellwether-warning-no-volumes
        namespace: bellwether
