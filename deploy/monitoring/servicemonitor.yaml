apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: etcd
spec:
  # The label's value, etcd, becomes the series' job, by which the rules and the dashboard find them.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      app.kubernetes.io/name: etcd
  endpoints:
    # Only the headless Service has this port, so each member is scraped once.
    - port: metrics
      path: /metrics
      interval: 15s
      scrapeTimeout: 10s
