{{- $name := include "etcd.name" . -}}
# Gives each member a DNS name: {{ $name }}-0.{{ $name }}-peers and so on. The names must resolve before the
# members are ready, because they need them to form the first quorum.
apiVersion: v1
kind: Service
{{ include "etcd.metadata" (list . "-peers") }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: peer
      port: 2380
      targetPort: peer
    - name: client
      port: 2379
      targetPort: client
    - name: metrics
      port: 2381
      targetPort: metrics
---
# The client Service, which routes to any ready member.
apiVersion: v1
kind: Service
{{ include "etcd.metadata" (list . "") }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - name: client
      port: 2379
      targetPort: client
