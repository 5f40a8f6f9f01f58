{{- range list "etcd" "etcd-headless" }}
---
apiVersion: v1
kind: Service
metadata: {name: {{ . }}}
spec:
  {{- if ne . "etcd" }}
  clusterIP: None
  publishNotReadyAddresses: true
  {{- end }}
  selector: {app.kubernetes.io/name: etcd, app.kubernetes.io/component: etcd}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
{{- end }}
