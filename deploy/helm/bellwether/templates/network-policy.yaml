{{- if and .Values.networkPolicy.enabled (not .Values.hostNetwork) }}
{{- if and .Values.seeds (not .Values.networkPolicy.mesh) (not .Values.networkPolicy.egress) }}
{{- fail "seeds: the NetworkPolicy would block them; list the networks of the other nodes in networkPolicy.mesh, such as [{ipBlock: {cidr: 10.1.0.0/16}}]" }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "bellwether.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "bellwether.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "bellwether.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "bellwether.selector" . | nindent 14 }}
      ports:
        - port: 7400
          protocol: UDP
        {{- if $.Values.carry }}
        - port: 7400
          protocol: TCP
        {{- end }}
    {{- with .Values.networkPolicy.mesh }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: 7400
          protocol: UDP
        {{- if $.Values.carry }}
        - port: 7400
          protocol: TCP
        {{- end }}
    {{- end }}
    {{- with .Values.networkPolicy.from }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - port: 7480
          protocol: TCP
        {{- if include "bellwether.nats" $ }}
        - port: 4222
          protocol: TCP
        {{- end }}
    {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "bellwether.selector" . | nindent 14 }}
      ports:
        - port: 7400
          protocol: UDP
        {{- if $.Values.carry }}
        - port: 7400
          protocol: TCP
        {{- end }}
    {{- with .Values.networkPolicy.mesh }}
    # These nodes may listen on any port.
    - to:
        {{- toYaml . | nindent 8 }}
      ports:
        - protocol: UDP
        # To carriers.
        - port: 7400
          protocol: TCP
    {{- end }}
    # DNS.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
    {{- with .Values.networkPolicy.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
