# A Prometheus for one cluster: agents with --metrics-addr ADDRESS:9947.
# Metrics have no password: choose an address of a private network.
global:
  scrape_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: shoal # alerts.yml and shoal.json go by this name
    static_configs:
      - targets: ["192.0.2.1:9947", "192.0.2.2:9947", "192.0.2.3:9947"]
