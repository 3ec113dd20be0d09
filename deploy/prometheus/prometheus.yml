# Scrape jobs for nodes on hosts; keep the one that fits. For pods see deploy/kubernetes/monitoring.
#
# The metrics have their own label `instance`, for one of the ten instances, which `honor_labels` keeps. Each target therefore needs
# a label `node` with the node's name, by which alerts.yml and the dashboard distinguish nodes. With several meshes, all targets of
# a mesh also need a label `mesh` (`labels: {mesh: prod, node: a}`), by which alerts.yml distinguishes meshes.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

# availability.yml needs more than the default of 15 days: start Prometheus with --storage.tsdb.retention.time=35d.
rule_files:
  - alerts.yml
  - availability.yml

scrape_configs:
  # Nodes that listen for clients on other hosts: with TLS, and a token that permits to observe (`bellwether token new --name
  # prometheus --look`). The targets are addresses, or names listed in the node's `http_hosts`.
  - job_name: bellwether
    honor_labels: true
    scheme: https
    authorization:
      credentials_file: /etc/prometheus/bellwether.token
    tls_config:
      ca_file: /etc/prometheus/bellwether-ca.pem
      # A name in the nodes' certificates; needed if these do not contain the addresses.
      server_name: events.example.com
    static_configs:
      - targets: ["192.0.2.11:7480"]
        labels:
          node: a
      - targets: ["192.0.2.12:7480"]
        labels:
          node: b
      - targets: ["192.0.2.13:7480"]
        labels:
          node: c

  # For a Prometheus on the same host as the node, over the loopback interface.
  - job_name: bellwether-local
    honor_labels: true
    static_configs:
      - targets: ["127.0.0.1:7480"]
        labels:
          node: a
    relabel_configs:
      - target_label: job
        replacement: bellwether
