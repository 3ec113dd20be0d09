{{- $daemon := eq .Values.kind "DaemonSet" -}}
{{- $claim := include "bellwether.claim" . | default "{}" | fromJson -}}
{{- $scheme := .Values.door.insecure | ternary "HTTP" "HTTPS" -}}
{{- if and .Values.domain .Values.domainFromZone -}}
  {{- fail "domain: set either `domain` or `domainFromZone`" -}}
{{- end -}}
apiVersion: apps/v1
kind: {{ .Values.kind }}
metadata:
  name: {{ include "bellwether.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "bellwether.labels" . | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "bellwether.selector" . | nindent 6 }}
  {{- if $daemon }}
  updateStrategy:
    rollingUpdate:
      maxUnavailable: 1
  {{- else }}
  replicas: {{ .Values.replicas }}
  serviceName: {{ include "bellwether.name" . }}-mesh
  # Start all pods at once: a node only becomes ready when it is linked with another.
  podManagementPolicy: Parallel
  {{- end }}
  template:
    metadata:
      labels:
        {{- include "bellwether.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      annotations:
        # Restarts the pods when the configuration changes.
        checksum/config: {{ include (print $.Template.BasePath "/config.yaml") . | sha256sum }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: {{ add .Values.stopping.pause (include "bellwether.drain" .) (include "bellwether.copy" . | default 0) .Values.stopping.spare }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- if .Values.hostNetwork }}
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- $affinity := .Values.affinity | default dict }}
      {{- $spreads := not (or $daemon (hasKey $affinity "podAntiAffinity")) }}
      {{- if or $affinity $spreads }}
      affinity:
        {{- with $affinity }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        {{- if $spreads }}
        # Not a second topology spread constraint: the scheduler would then skip both on hosts without the label of a zone.
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels:
                    {{- include "bellwether.selector" . | nindent 20 }}
        {{- end }}
      {{- end }}
      {{- if not $daemon }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "bellwether.selector" . | nindent 14 }}
      {{- end }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        # Otherwise the kubelet visits every file of the volume before each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- if .Values.socket.enabled }}
      initContainers:
        # The kubelet creates the folder with root as its owner.
        - name: socket-folder
          image: {{ .Values.socket.initImage }}
          command: [sh, -c, "chown 65532:65532 /run/bellwether && chmod 750 /run/bellwether"]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
              add: [CHOWN, FOWNER]
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: socket
              mountPath: /run/bellwether
      {{- end }}
      containers:
        - name: bellwether
          image: "{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [start, --config, /etc/bellwether/config/bellwether.toml, --data-dir, /var/lib/bellwether]
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # Unique, and unchanged by a restart.
            - name: BELLWETHER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: {{ $daemon | ternary "spec.nodeName" "metadata.name" }}
            - name: BELLWETHER_LISTEN
              value: $(POD_IP)
            - name: SECRET_KEY_BASE_FILE
              value: /etc/bellwether/secret/secret
            {{- if .Values.domainFromZone }}
            - name: BELLWETHER_DOMAIN
              valueFrom:
                fieldRef:
                  fieldPath: metadata.labels['topology.kubernetes.io/zone']
            {{- end }}
            {{- with .Values.env }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - name: mesh
              containerPort: 7400
              protocol: UDP
            {{- if .Values.carry }}
            - name: carry
              containerPort: 7400
              protocol: TCP
            {{- end }}
            - name: http
              containerPort: 7480
            {{- if include "bellwether.nats" . }}
            - name: nats
              containerPort: 4222
            {{- end }}
          startupProbe:
            httpGet:
              path: /healthz
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 1
            # Ten minutes: a node that is killed while it reads its files after a crash would never start.
            failureThreshold: 600
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 10
            timeoutSeconds: 3
          # Responds with 503 until the node is linked with another, and while it fills its copies of streams.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: {{ $scheme }}
            periodSeconds: 2
            timeoutSeconds: 2
          {{- if .Values.stopping.pause }}
          lifecycle:
            preStop:
              sleep:
                seconds: {{ .Values.stopping.pause }}
          {{- end }}
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
            readOnlyRootFilesystem: true
          volumeMounts:
            - name: config
              mountPath: /etc/bellwether/config
              readOnly: true
            - name: secret
              mountPath: /etc/bellwether/secret
              readOnly: true
            {{- if not .Values.door.insecure }}
            - name: door
              mountPath: /etc/bellwether/door
              readOnly: true
            {{- end }}
            - name: data
              mountPath: /var/lib/bellwether
            {{- if .Values.socket.enabled }}
            - name: socket
              mountPath: /run/bellwether
            {{- end }}
      volumes:
        - name: config
          configMap:
            name: {{ include "bellwether.name" . }}
        - name: secret
          secret:
            secretName: {{ include "bellwether.secret" . }}
            defaultMode: 0440
        {{- if not .Values.door.insecure }}
        - name: door
          secret:
            secretName: {{ include "bellwether.doorSecret" . }}
            defaultMode: 0440
        {{- end }}
        {{- if not $claim }}
        # The node's messages on disk, up to 1.9 GB by default. Deleted with the pod. There is no `sizeLimit`, which would end the pod
        # when it is exceeded: `history_bytes`, and `retain_bytes` and `copies` of the instances limit the files.
        - name: data
          emptyDir: {}
        {{- end }}
        {{- if .Values.socket.enabled }}
        - name: socket
          hostPath:
            path: {{ .Values.socket.hostPath }}
            type: DirectoryOrCreate
        {{- end }}
  {{- if $claim }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $claim.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $claim.size | quote }}
  {{- end }}
