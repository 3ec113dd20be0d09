# Configuration of the Prometheus in compose.yaml. It scrapes the three nodes by address, because nodes reject requests to host
# names that are not in `http_hosts`. ../prometheus/prometheus.yml explains `honor_labels` and the label `node`.
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml
  - availability.yml

scrape_configs:
  - job_name: bellwether
    honor_labels: true
    static_configs:
      - targets: ["172.28.0.11:7480"]
        labels:
          node: a
      - targets: ["172.28.0.12:7480"]
        labels:
          node: b
      - targets: ["172.28.0.13:7480"]
        labels:
          node: c
