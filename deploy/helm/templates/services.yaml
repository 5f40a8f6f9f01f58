{{- $name := include "etcd.name" . -}}
{{- range $suffix := include "etcd.sets" . | fromJsonArray }}
{{- $set := print $name $suffix }}
{{- with $ }}
---
# Gives each member a DNS name: {{ $set }}-0.{{ include "etcd.headless" (list . $suffix) }} and so on. The names must resolve before the
# members are ready, because they need them to form a quorum.
apiVersion: v1
kind: Service
{{ include "etcd.metadata" (list . (include "etcd.headless" (list . $suffix) | trimPrefix $name) (dict "etcd-rust/statefulset" $set)) }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $set }}
    {{- /* Other charts' pods may have the same app.kubernetes.io/name. */}}
    etcd-rust/statefulset: {{ $set }}
  ports:
    - name: peer
      port: 2380
      targetPort: peer
    - name: client
      port: 2379
      targetPort: client
    {{- if not $suffix }}
    - name: metrics
      port: 2381
      targetPort: metrics
    {{- end }}
---
# The client Service, which routes to any ready member.
apiVersion: v1
kind: Service
{{ include "etcd.metadata" (list . $suffix) }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    app.kubernetes.io/name: {{ $set }}
    etcd-rust/statefulset: {{ $set }}
  ports:
    - name: client
      port: 2379
      targetPort: client
{{- end }}
{{- end }}
