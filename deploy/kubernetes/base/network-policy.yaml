# Nodes may connect to each other. Pods with the label below, in any namespace, and all pods in the namespace `monitoring` may
# connect to the HTTP port. Probes come from the pod's host, which network plugins always allow.
# For nodes with `carry = true`, add a rule that admits TCP 7400 from the hosts that they carry.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: bellwether
  namespace: bellwether
spec:
  podSelector:
    matchLabels: &nodes
      app.kubernetes.io/name: bellwether
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: *nodes
      ports:
        - port: 7400
          protocol: UDP
    - from:
        - namespaceSelector: {}
          podSelector:
            matchLabels:
              bellwether-client: "true"
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: monitoring
      ports:
        - port: 7480
          protocol: TCP
  egress:
    - to:
        - podSelector:
            matchLabels: *nodes
      ports:
        - port: 7400
          protocol: UDP
    # DNS. Webhooks and on-call services need a further rule, such as `- ports: [{port: 443, protocol: TCP}]`.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
