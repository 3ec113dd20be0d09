apiVersion: v1
kind: ConfigMap
metadata:
  name: bellwether
  namespace: bellwether
data:
  # Name and address differ for each pod; the workload sets them with BELLWETHER_NAME and BELLWETHER_LISTEN.
  bellwether.toml: |
    # This name resolves to all pods and is looked up repeatedly; a node skips itself.
    seeds = ["bellwether-mesh:7400"]

    # 256 MiB. Keep it well below the size of the volume: a node may see the whole disk of its host instead.
    history_bytes = 268435456

    # For programs, probes and Prometheus. They run in other pods, so a certificate and a table [access] are required.
    http = "[::]:7480"
    tls_certificate = "/etc/bellwether/door/tls.crt"
    tls_key = "/etc/bellwether/door/tls.key"
    # Host names that clients may use: those of the service `bellwether`. The certificate must contain them, too.
    http_hosts = [
        "bellwether",
        "bellwether.bellwether",
        "bellwether.bellwether.svc",
        "bellwether.bellwether.svc.cluster.local",
    ]

    # Programs need a token: `bellwether token new --name web --allow-subscribe 'alerts:*'`. /healthz and /readyz need none.
    [access]

    [[access.principals]]
    name = "prometheus"
    look = true
