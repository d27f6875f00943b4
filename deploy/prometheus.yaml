# Example configuration of Prometheus for one cluster. Each further cluster is another entry under
# `static_configs` with its own label `cluster`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  - job_name: quorate
    scheme: https
    # From `quorate cert client prometheus`.
    tls_config: { ca_file: ca.pem, cert_file: prometheus.pem, key_file: prometheus.key }
    static_configs:
      - targets: ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"]
        labels: { cluster: main }
