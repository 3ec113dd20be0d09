# Three nodes on one host, configured as on three hosts, with Prometheus and Grafana. Create the file `secret` first, see
# crates/manual/operations/installation.md.
#
#   node   mesh address       HTTP for programs on this host
#   a      172.28.0.11:7400   http://127.0.0.1:7481
#   b      172.28.0.12:7400   http://127.0.0.1:7482
#   c      172.28.0.13:7400   http://127.0.0.1:7483
#
#   Prometheus is at http://127.0.0.1:9090, Grafana at http://127.0.0.1:3000. Both are open to all users of this host, and only
#   to them.
name: bellwether

x-node: &node
  image: bellwether
  build:
    context: ../..
    dockerfile: deploy/container/Containerfile
  secrets: [secret]
  restart: unless-stopped
  # 10 s to drain the messages (`drain_timeout_ms`), 30 s for copies (`copy_timeout_ms`), 15 s for the clients, and a reserve.
  stop_grace_period: 60s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  mem_limit: 1g
  healthcheck:
    test: ["CMD", "bellwether", "healthcheck"]
    interval: 5s
    timeout: 3s
    start_period: 10s
    retries: 3

x-environment: &environment
  SECRET_KEY_BASE_FILE: /run/secrets/secret
  BELLWETHER_LISTEN: 0.0.0.0:7400
  BELLWETHER_HTTP: 0.0.0.0:7480
  # Acceptable here: only this network can reach the listener, and this host by the ports below.
  BELLWETHER_INSECURE_DOORS: "true"
  # Names are resolved again for each attempt; each node skips itself.
  BELLWETHER_SEEDS: a:7400,b:7400,c:7400

services:
  a:
    <<: *node
    environment:
      <<: *environment
      BELLWETHER_NAME: a
    networks:
      mesh:
        ipv4_address: 172.28.0.11
    ports: ["127.0.0.1:7481:7480"]
    volumes: [{type: volume, source: a, target: /var/lib/bellwether}]
  b:
    <<: *node
    environment:
      <<: *environment
      BELLWETHER_NAME: b
    networks:
      mesh:
        ipv4_address: 172.28.0.12
    ports: ["127.0.0.1:7482:7480"]
    volumes: [{type: volume, source: b, target: /var/lib/bellwether}]
  c:
    <<: *node
    environment:
      <<: *environment
      BELLWETHER_NAME: c
    networks:
      mesh:
        ipv4_address: 172.28.0.13
    ports: ["127.0.0.1:7483:7480"]
    volumes: [{type: volume, source: c, target: /var/lib/bellwether}]

  prometheus:
    image: prom/prometheus:v3.5.0
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      # availability.yml reads 30 days.
      - --storage.tsdb.retention.time=35d
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g
    networks: [mesh]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/alerts.yml:/etc/prometheus/alerts.yml:ro
      - ../prometheus/availability.yml:/etc/prometheus/availability.yml:ro
      - prometheus:/prometheus
    healthcheck:
      test: ["CMD", "wget", "-q", "--spider", "http://127.0.0.1:9090/-/ready"]
      interval: 5s
      timeout: 3s
      retries: 6
  grafana:
    image: grafana/grafana:12.0.0
    environment:
      # No login: all users of this host may see the dashboard.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/bellwether.json
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: 1g
    networks: [mesh]
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ../grafana/provisioning:/etc/grafana/provisioning:ro
      - ../grafana/dashboards:/var/lib/grafana/dashboards:ro
      - grafana:/var/lib/grafana
    depends_on:
      prometheus:
        condition: service_healthy
    healthcheck:
      test: ["CMD", "wget", "-q", "--spider", "http://127.0.0.1:3000/api/health"]
      interval: 5s
      timeout: 3s
      retries: 12

networks:
  # UDP 7400 is not published, so the mesh stays on this network. Not `internal: true`, which would also disable the HTTP
  # ports on the host's loopback interface.
  mesh:
    ipam:
      config:
        - subnet: 172.28.0.0/24

volumes:
  # Each node's last epoch, which must increase with every start, and its messages, streams and votes.
  # They are mounted by the long syntax: in the short one, compose takes a single letter for a drive of Windows.
  a:
  b:
  c:
  # Recorded metrics, and Grafana's database.
  prometheus:
  grafana:

secrets:
  secret:
    file: ./secret
