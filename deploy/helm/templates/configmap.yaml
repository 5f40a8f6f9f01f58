{{- $name := include "etcd.name" . -}}
{{- $members := list -}}
{{- range until (int .Values.replicaCount) -}}
{{- $members = append $members (printf "%s-%d=%s" $name . (include "etcd.peerUrl" (list $ .))) -}}
{{- end -}}
# The members that the values ask for. The ConfigMap {{ $name }}-members overrides it if it exists.
apiVersion: v1
kind: ConfigMap
{{ include "etcd.metadata" (list . "-bootstrap") }}
data:
  ETCD_INITIAL_CLUSTER: {{ join "," $members }}
  ETCD_INITIAL_CLUSTER_STATE: new
{{- if .Values.persistence.enabled }}
---
# Pods that serve add an entry. If they then lose all volumes, they wait for a restore instead of
# founding an empty cluster. It has no data here, so that applying it again keeps the entry.
apiVersion: v1
kind: ConfigMap
{{ include "etcd.metadata" (list . "-served") }}
{{- end }}
