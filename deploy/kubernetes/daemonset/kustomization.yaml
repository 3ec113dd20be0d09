apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - ../base
  - daemonset.yaml
  - warning.yaml
patches:
  # Connects programs only to the node on their own host.
  - target:
      kind: Service
      name: ^bellwether$
    patch: |-
      - op: add
        path: /spec/internalTrafficPolicy
        value: Local
