{{- /* A secret that is gone gets a new value, which the data do not know. */}}
{{- range list (list "etcd" "etcd-root-password" (randAlphaNum 10)) (list "etcd-jwt-token" "jwt-token.pem" (genPrivateKey "rsa")) }}
---
apiVersion: v1
kind: Secret
metadata: {name: {{ first . }}}
data: {{ (lookup "v1" "Secret" $.Release.Namespace (first .)).data | default (dict (index . 1) (b64enc (last .))) | toJson }}
{{- end }}
