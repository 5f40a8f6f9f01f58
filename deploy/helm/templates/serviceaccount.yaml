# The members never call the Kubernetes API, so no token is mounted.
apiVersion: v1
kind: ServiceAccount
{{ include "etcd.metadata" (list . "") }}
  {{- with (.Values.serviceAccount).annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
