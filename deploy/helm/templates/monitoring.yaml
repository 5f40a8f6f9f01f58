{{- $name := include "etcd.name" . }}
{{- if .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
{{ include "etcd.metadata" (list . "" .Values.metrics.labels) }}
spec:
  # The label's value becomes the series' job, by which the rules and the dashboard find them.
  jobLabel: app.kubernetes.io/name
  selector:
    matchLabels:
      etcd-rust/statefulset: {{ $name }}
  endpoints:
    # Only the headless Service has this port, so each member is scraped once.
    - port: metrics
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      relabelings:
        - {action: keep, sourceLabels: [__meta_kubernetes_pod_name], regex: "{{ $name }}-[0-6]"}
{{- end }}
{{- if .Values.metrics.prometheusRule.enabled }}
{{- $manual := .Values.metrics.prometheusRule.manualUrl | default "deploy/manual" | trimSuffix "/" }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
{{ include "etcd.metadata" (list . "" .Values.metrics.labels) }}
spec: {{- .Files.Get "monitoring/etcd-rules.yaml" | replace "job=\"etcd\"" (printf "job=%q" $name) | replace "deploy/manual" $manual | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
{{ include "etcd.metadata" (list . "-dashboard" (dict "grafana_dashboard" "1")) }}
data:
  etcd-dashboard.json: |
    {{ .Files.Get "monitoring/etcd-dashboard.json" | fromJson | toJson }}
{{- end }}
