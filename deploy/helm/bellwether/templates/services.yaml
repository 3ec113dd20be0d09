# For links between the nodes. Includes unready pods, since a node only becomes ready when it is linked with another.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "bellwether.name" . }}-mesh
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "bellwether.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "bellwether.selector" . | nindent 4 }}
  ports:
    - name: mesh
      port: 7400
      protocol: UDP
    {{- if .Values.carry }}
    - name: carry
      port: 7400
      protocol: TCP
    {{- end }}
---
# For clients.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "bellwether.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "bellwether.labels" . | nindent 4 }}
spec:
  {{- if eq .Values.kind "DaemonSet" }}
  # Connects programs only to the node on their own host.
  internalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- include "bellwether.selector" . | nindent 4 }}
  ports:
    - name: http
      port: 7480
      targetPort: http
    {{- if include "bellwether.nats" . }}
    - name: nats
      port: 4222
      targetPort: nats
    {{- end }}
