# For a Prometheus in the cluster without the operator: add this job to its `scrape_configs`. Prometheus needs permission to list
# pods in this namespace, and both files mounted.
#
# Mount the rule files of deploy/prometheus next to the configuration, and add them to its `rule_files`.
# availability.yml needs more than the default of 15 days: start Prometheus with --storage.tsdb.retention.time=35d.
rule_files:
  - alerts.yml
  - availability.yml

scrape_configs:
  - job_name: bellwether-kubernetes
    honor_labels: true
    scheme: https
    authorization:
      credentials_file: /etc/prometheus/bellwether.token
    tls_config:
      ca_file: /etc/prometheus/bellwether-ca.pem
      server_name: bellwether.bellwether.svc
    kubernetes_sd_configs:
      - role: pod
        namespaces:
          names: [bellwether]
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app_kubernetes_io_name, __meta_kubernetes_pod_container_port_name]
        regex: bellwether;http
        action: keep
      # For a StatefulSet; with a DaemonSet use __meta_kubernetes_pod_node_name.
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: node
      # If Prometheus scrapes several meshes, add `mesh` with the mesh's name.
      - target_label: job
        replacement: bellwether
