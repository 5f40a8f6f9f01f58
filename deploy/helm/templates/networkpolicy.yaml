{{- if .Values.networkPolicy.enabled -}}
{{- $name := include "etcd.name" . -}}
{{- $sets := list -}}
{{- range include "etcd.sets" . | fromJsonArray }}{{ $sets = append $sets (print $name .) }}{{ end -}}
{{- /* Other charts' pods may have the same app.kubernetes.io/name. */ -}}
{{- $members := dict "matchExpressions" (list (dict "key" "etcd-rust/statefulset" "operator" "In" "values" $sets)) -}}
{{- $peers := list (dict "podSelector" $members) -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "etcd.metadata" (list . "") }}
spec:
  podSelector: {{- toYaml $members | nindent 4 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: {{- toYaml $peers | nindent 8 }}
      ports:
        - port: peer
        - port: client
        - port: metrics
    {{- if .Values.networkPolicy.allowExternal }}
    - ports:
        - port: client
    {{- else }}
    - from:
        - podSelector:
            matchLabels:
              {{ $name }}-client: "true"
        {{- with .Values.networkPolicy.extraClients }}{{ toYaml . | nindent 8 }}{{ end }}
      ports:
        - port: client
    {{- end }}
    # The kubelet's probes need no rule: a node always reaches its own pods.
    - from:
        - namespaceSelector:
            matchLabels:
              kubernetes.io/metadata.name: {{ quote .Values.networkPolicy.prometheusNamespace }}
          podSelector:
            matchLabels:
              app.kubernetes.io/name: prometheus
      ports:
        - port: metrics
  egress:
    - to: {{- toYaml $peers | nindent 8 }}
      ports:
        - port: peer
        - port: client
        - port: metrics
    # The Kubernetes API. No selector matches it, and policies see the port behind its Service.
    - ports:
        {{- range .Values.networkPolicy.apiServerPorts | default (list 443 6443 8443 16443) }}
        - port: {{ . }}
        {{- end }}
    {{- range (include "etcd.backup" . | fromYaml).egressPorts }}
    - ports:
        - port: {{ . }}
    {{- end }}
    # DNS at any address: a node-local cache runs in the node's network, where no selector matches.
    - ports:
        - port: 53
          protocol: UDP
        - port: 53
          protocol: TCP
{{- end }}
