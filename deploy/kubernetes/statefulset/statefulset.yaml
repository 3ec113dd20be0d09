# Three nodes on any hosts, each with a volume, for programs that do not need a node on their own host.
# Kubernetes cannot add volume claims to a StatefulSet that runs without: see "Add volumes" in crates/manual/operations/kubernetes.md.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bellwether
  namespace: bellwether
  labels: &labels
    app.kubernetes.io/name: bellwether
spec:
  replicas: 3
  serviceName: bellwether-mesh
  # Start all pods at once: a node only becomes ready when it is linked with another.
  podManagementPolicy: Parallel
  selector:
    matchLabels: *labels
  template:
    metadata:
      labels: *labels
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # 3 s until no service lists the pod, 10 s to drain (`drain_timeout_ms`), 30 s for copies (`copy_timeout_ms`), 15 s for
      # the clients, and a reserve.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        # The group of the volumes' files, so that the node can read its secrets.
        fsGroup: 65532
        # Otherwise the kubelet visits every file of the volume before each start.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: *labels
      # Not a second topology spread constraint: the scheduler would then skip both on hosts without the label of a zone.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: *labels
      containers:
        - name: bellwether
          image: bellwether:0.10.0
          args: [start, --config, /etc/bellwether/config/bellwether.toml, --data-dir, /var/lib/bellwether]
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            # bellwether-0, bellwether-1, …: unique, and unchanged by a restart.
            - name: BELLWETHER_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: BELLWETHER_LISTEN
              value: $(POD_IP)
            - name: SECRET_KEY_BASE_FILE
              value: /etc/bellwether/secret/secret
            # For BELLWETHER_DOMAIN, BELLWETHER_EPHEMERAL and others, see "Domains and variables" in crates/manual/operations/kubernetes.md.
          ports:
            - name: mesh
              containerPort: 7400
              protocol: UDP
            - name: http
              containerPort: 7480
          # The kubelet does not verify the certificate and sends no token; /healthz and /readyz need none.
          startupProbe:
            httpGet: &health
              path: /healthz
              port: http
              scheme: HTTPS
            periodSeconds: 1
            # Ten minutes: a node that is killed while it reads its files after a crash would never start.
            failureThreshold: 600
          livenessProbe:
            httpGet: *health
            periodSeconds: 10
            timeoutSeconds: 3
          # Responds with 503 until the node is linked with another, and while it fills its copies of streams.
          readinessProbe:
            httpGet:
              path: /readyz
              port: http
              scheme: HTTPS
            periodSeconds: 2
            timeoutSeconds: 2
          # The image has no shell; this `sleep` is built into the kubelet since Kubernetes 1.30.
          lifecycle:
            preStop:
              sleep:
                seconds: 3
          resources:
            requests:
              cpu: 100m
              memory: 128Mi
            limits:
              memory: 1Gi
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
            - name: door
              mountPath: /etc/bellwether/door
              readOnly: true
            - name: data
              mountPath: /var/lib/bellwether
      volumes:
        - name: config
          configMap:
            name: bellwether
        - name: secret
          secret:
            secretName: bellwether-secret
            defaultMode: 0440
        - name: door
          secret:
            secretName: bellwether-door
            defaultMode: 0440
  # Kubernetes does not allow changing this after the installation. Without `storageClassName`, the cluster's default is used.
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            # Must hold two and a half times the node's streams and copies of streams, and 1.9 GB of other messages.
            storage: 10Gi
