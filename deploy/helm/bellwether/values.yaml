# StatefulSet: a fixed number of nodes, on any hosts. DaemonSet: one node on every host, to which the programs on that host connect;
# it has no volumes, so its streams last only while most of their voters run.
kind: StatefulSet
# Number of nodes. Streams need three to survive the loss of one. StatefulSet only.
replicas: 3

image:
  repository: bellwether
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Replaces the release's name in the names of all objects.
fullnameOverride: ""

# Nodes with another cluster name are refused, even if they have the same secret.
cluster: bellwether

# The zone of these nodes, in a mesh over several sites. Nodes have the names of their pods, which must be unique in the mesh: give
# the release another name in each zone.
zone: ""
# Nodes outside this release, such as those of another zone, as HOST:PORT. Needs `networkPolicy.mesh`.
seeds: []

# What fails together with the hosts of these pods, such as an availability zone or a rack: a-z, 0-9 and -. The copies of each
# stream are spread over domains. All pods get this value, so it is for a release that `nodeSelector` keeps in one domain.
domain: ""
# In place of `domain`: each pod takes the label topology.kubernetes.io/zone of its host. Kubernetes gives that label to pods since
# 1.35; without it, the node has no domain. A node does not start if the label has other characters than a-z, 0-9 and -.
domainFromZone: false

# For autoscaled hosts and spot instances: these nodes get no streams or copies, and their loss raises no alert. Streams that are
# created through them live at the lasting nodes in `seeds`, and are refused if there are none.
ephemeral: false

# Makes the nodes carriers, for hosts that cannot reach all others by UDP. Opens TCP 7400, also for `networkPolicy.mesh`.
carry: false

secret:
  # A secret whose key `secret` contains the output of `bellwether secret new`. Default: RELEASE-secret.
  name: ""

# The HTTP listener, for programs, probes and Prometheus.
door:
  # A secret with the keys `tls.crt` and `tls.key`. Default: RELEASE-door.
  secretName: ""
  # Host names that programs use, in addition to those of the service. The certificate must contain them, too.
  hosts: []
  # Lets cert-manager create the certificate.
  certManager:
    enabled: false
    issuerRef:
      kind: ClusterIssuer
      name: ""
  # Disables TLS and access control: every client that can reach the pods may do everything. Use this only if they are protected
  # by other means.
  insecure: false

# The listener for NATS clients, on port 4222 of the service. It has the certificate and the access control of `door`.
nats:
  enabled: false

# A Unix socket in a folder of the host, for pods that mount the folder and belong to the group 65532 (`supplementalGroups`). They
# need no certificate, since the kernel identifies their user. An init container running as root sets the folder's owner. DaemonSet
# only.
socket:
  enabled: false
  hostPath: /run/bellwether
  initImage: busybox:1.37.0

# The table [access] of the configuration, as TOML. Not used with `door.insecure`.
access: |
  [[access.principals]]
  name = "prometheus"
  look = true

# Further top-level settings of the configuration, as TOML (see `bellwether config show --example`).
settings: ""
# Further tables of the configuration, as TOML.
tables: ""
# Further environment variables, in the format of a container. They override the configuration. For example:
# [{name: BELLWETHER_LOG, value: debug}]
env: []
# ConfigMaps and secrets with further variables, in the format of a container, such as [{configMapRef: {name: tuning}}]. A change
# of their contents restarts no pod.
envFrom: []

# Uses the hosts' network and addresses, for a mesh with nodes outside the Kubernetes cluster. UDP 7400 and the listeners are then
# open on each host, without protection by a NetworkPolicy. DaemonSet only.
hostNetwork: false

networkPolicy:
  enabled: true
  # Pods that may connect to the listeners for HTTP and NATS, in the format of a NetworkPolicy.
  from:
    - namespaceSelector: {}
      podSelector:
        matchLabels:
          bellwether-client: "true"
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: monitoring
  # Nodes outside this release, in the format of a NetworkPolicy: all nodes of the other zones, not only the seeds. For example:
  # [{ipBlock: {cidr: 10.1.0.0/16}}]
  mesh: []
  # Further connections that the nodes may open, in the format of a NetworkPolicy: to webhooks and on-call services. Without this,
  # they reach only each other and DNS. For all by HTTPS: [{ports: [{port: 443, protocol: TCP}]}]
  egress: []

# The nodes' data: streams, buckets, processes, and the messages of instances on disk (by default up to 1.6 GB for each node).
# History takes a tenth of the claim up to 1 GiB, or 256 MiB without a claim, unless `settings` has `history_bytes`.
storage:
  # Size of a volume claim for each pod, such as 20Gi, or `none`: then a new pod starts empty, and gets its copies of streams from the
  # other pods. It must hold two and a half times the node's streams and copies of streams, `retain_bytes` of every instance on disk,
  # and as much again for each of its `copies`. StatefulSet only. Kubernetes does not allow changing it after the installation.
  #
  # Default: 10Gi for a new installation; an upgrade keeps what it has. `helm template` and Argo CD cannot tell the two apart, so
  # they need a size or `none`, unless the nodes are ephemeral.
  size: ""
  # Default: that of the cluster.
  className: ""

# Number of nodes that maintenance may stop at the same time. StatefulSet only.
podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

# For the Prometheus operator.
podMonitor:
  enabled: false
  # A secret whose key `token` contains the output of `bellwether token new --name prometheus`.
  tokenSecret: bellwether-prometheus
  # A secret with the certificate of the authority that signed the listener's certificate. Default: the listener's own secret.
  caSecret: ""
  caKey: tls.crt
  interval: 15s
  labels: {}

# Times for stopping a pod, in seconds; their sum is the pod's grace period. `pause`: until no service lists the pod. `drain`: until
# it has handed over its streams and its peers have confirmed its messages. `copy`: while a stream that cannot do without the pod
# is copied to another pod. `spare`: for ending the clients' connections, and a reserve; must exceed 15.
stopping:
  pause: 3
  drain: 10
  copy: 300
  spare: 17
  # Replaces a shorter `drain` for pods without volumes, unless they are ephemeral. Their jobs and webhooks go with them.
  drainWithoutVolumes: 120

resources:
  requests:
    cpu: 100m
    memory: 128Mi
  limits:
    memory: 1Gi

podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
# The pods of a StatefulSet prefer different hosts and, unless this has a `podAntiAffinity`, different availability zones.
affinity: {}
priorityClassName: ""
