apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "bellwether.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "bellwether.labels" . | nindent 4 }}
data:
  bellwether.toml: |
    cluster = {{ .Values.cluster | quote }}
    {{- with .Values.zone }}
    zone = {{ quote . }}
    {{- end }}
    {{- with .Values.domain }}
    domain = {{ quote . }}
    {{- end }}
    {{- if .Values.ephemeral }}
    ephemeral = true
    {{- end }}
    {{- if .Values.carry }}
    carry = true
    {{- end }}
    seeds = {{ prepend (.Values.seeds | default list) (printf "%s-mesh:7400" (include "bellwether.name" .)) | toJson }}
    drain_timeout_ms = {{ mul (include "bellwether.drain" .) 1000 }}
    {{- with include "bellwether.copy" . }}
    copy_timeout_ms = {{ mul . 1000 }}
    {{- end }}
    {{- with include "bellwether.history" . }}
    history_bytes = {{ . }}
    {{- end }}
    http = "[::]:7480"
    http_hosts = {{ include "bellwether.hosts" . }}
    {{- if include "bellwether.nats" . }}
    nats = "[::]:4222"
    {{- end }}
    {{- if .Values.door.insecure }}
    insecure_doors = true
    {{- else }}
    tls_certificate = "/etc/bellwether/door/tls.crt"
    tls_key = "/etc/bellwether/door/tls.key"
    {{- end }}
    {{- if .Values.socket.enabled }}
    socket = "/run/bellwether/bellwether.sock"
    {{- end }}
    {{- with .Values.settings }}
    {{- . | trim | nindent 4 }}
    {{- end }}
    {{- if not .Values.door.insecure }}

    [access]
    {{- .Values.access | trim | nindent 4 }}
    {{- end }}
    {{- with .Values.tables }}
    {{- printf "\n%s" (trim .) | nindent 4 }}
    {{- end }}
