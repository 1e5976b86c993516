# Three regions on one machine. They have neither TLS nor accounts, so their ports are published on loopback only.
#
#   docker compose --file deploy/compose.yaml --profile monitoring up --wait
name: meridian

x-node: &node
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  # Without IMAGE, Compose builds the image and names it.
  image: ${IMAGE:-}
  restart: unless-stopped
  stop_grace_period: 60s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  eu:
    <<: *node
    environment:
      MERIDIAN_INSECURE: "true"
      MERIDIAN_NODE: eu-1
      MERIDIAN_REGION: eu
      MERIDIAN_JOIN: us:7000,ap:7000
      MERIDIAN_ADVERTISE_PEER: eu:7000
      MERIDIAN_ADVERTISE_REGISTRY: http://eu:5000
    ports: ["127.0.0.1:${EU_PORT:-5001}:5000"]
    volumes: ["eu:/data"]

  us:
    <<: *node
    environment:
      MERIDIAN_INSECURE: "true"
      MERIDIAN_NODE: us-1
      MERIDIAN_REGION: us
      MERIDIAN_JOIN: eu:7000,ap:7000
      MERIDIAN_ADVERTISE_PEER: us:7000
      MERIDIAN_ADVERTISE_REGISTRY: http://us:5000
    ports: ["127.0.0.1:${US_PORT:-5002}:5000"]
    volumes: ["us:/data"]

  ap:
    <<: *node
    environment:
      MERIDIAN_INSECURE: "true"
      MERIDIAN_NODE: ap-1
      MERIDIAN_REGION: ap
      MERIDIAN_JOIN: eu:7000,us:7000
      MERIDIAN_ADVERTISE_PEER: ap:7000
      MERIDIAN_ADVERTISE_REGISTRY: http://ap:5000
    ports: ["127.0.0.1:${AP_PORT:-5003}:5000"]
    volumes: ["ap:/data"]

  # No member: it reads eu as any client does.
  edge:
    <<: *node
    profiles: [edge]
    environment:
      MERIDIAN_INSECURE: "true"
      MERIDIAN_FOLLOW_URL: http://eu:5000
    ports: ["127.0.0.1:${EDGE_PORT:-5004}:5000"]
    volumes: ["edge:/data"]

  prometheus:
    profiles: [monitoring]
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - ./monitoring/prometheus.yaml:/etc/prometheus/prometheus.yml:ro
      - ./helm/meridian/files/alerts.yaml:/etc/prometheus/alerts.yaml:ro
      - prometheus:/prometheus

  grafana:
    profiles: [monitoring]
    image: grafana/grafana:12.1.0
    restart: unless-stopped
    environment:
      # Anybody may look, and logins are off.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /etc/grafana/dashboards/meridian.json
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    volumes:
      - ./monitoring/grafana-datasources.yaml:/etc/grafana/provisioning/datasources/meridian.yaml:ro
      - ./monitoring/grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/meridian.yaml:ro
      - ./helm/meridian/files/dashboard.json:/etc/grafana/dashboards/meridian.json:ro

volumes:
  eu:
  us:
  ap:
  edge:
  prometheus:
