{{- if and .Values.podDisruptionBudget.enabled (eq .Values.kind "StatefulSet") }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "bellwether.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "bellwether.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable }}
  # Otherwise pods that are not ready, such as those that wait for a secret, would block the maintenance of their hosts.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "bellwether.selector" . | nindent 6 }}
{{- end }}
