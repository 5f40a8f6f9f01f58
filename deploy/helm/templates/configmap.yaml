{{- $name := include "etcd.name" . -}}
{{- $members := list -}}
{{- range until (int .Values.replicaCount) -}}
{{- $members = append $members (printf "%s-%d=%s://%s-%d.%s-peers.%s.svc:2380" $name . (include "etcd.scheme" $) $name . $name $.Release.Namespace) -}}
{{- end -}}
# The members of a new cluster. The ConfigMap {{ $name }}-members overrides it once it exists.
apiVersion: v1
kind: ConfigMap
{{ include "etcd.metadata" (list . "-bootstrap") }}
data:
  ETCD_INITIAL_CLUSTER: {{ join "," $members }}
  ETCD_INITIAL_CLUSTER_STATE: new
