# Example configuration of Prometheus for one cluster. Each further cluster is another entry under
# `static_configs` with its own label `cluster`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yaml

scrape_configs:
  - job_name: quorate-sql
    scheme: https
    tls_config: { ca_file: ca.pem }
    static_configs:
      - targets: ["db1.example.com:5481", "db2.example.com:5481", "db3.example.com:5481"]
        labels: { cluster: main }
