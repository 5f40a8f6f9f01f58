{{- if .Values.networkPolicy.enabled -}}
{{- $name := include "etcd.name" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
{{ include "etcd.metadata" (list . "") }}
spec:
  podSelector: {{- include "etcd.members" . | nindent 4 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector: {{- include "etcd.members" . | nindent 12 }}
      ports:
        - port: peer
        - port: client
        - port: metrics
    - from:
        - podSelector:
            matchLabels:
              {{ $name }}-client: "true"
        {{- with .Values.networkPolicy.extraClients }}{{ toYaml . | nindent 8 }}{{ end }}
      ports:
        - port: client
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
    - to:
        - podSelector: {{- include "etcd.members" . | nindent 12 }}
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
