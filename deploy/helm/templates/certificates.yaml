{{- if .Values.tls.certManager.enabled }}
{{- if not .Values.tls.enabled }}{{ fail "tls.certManager.enabled needs tls.enabled" }}{{ end }}
{{- $name := include "etcd.name" . }}
{{- $domain := print .Release.Namespace ".svc" }}
{{- if not .Values.tls.certManager.issuerRef }}
---
# A dedicated CA. Whoever can request a certificate from it can become root or a peer, so use it for
# nothing else.
apiVersion: cert-manager.io/v1
kind: Issuer
{{ include "etcd.metadata" (list . "-self-signed") }}
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "etcd.metadata" (list . "-ca") }}
spec:
  isCA: true
  commonName: {{ $name }}-ca
  secretName: {{ $name }}-ca
  duration: 87600h
  renewBefore: 8760h
  privateKey:
    algorithm: ECDSA
    size: 256
  issuerRef:
    name: {{ $name }}-self-signed
    kind: Issuer
---
apiVersion: cert-manager.io/v1
kind: Issuer
{{ include "etcd.metadata" (list . "") }}
spec:
  ca:
    secretName: {{ $name }}-ca
{{- end }}
{{- $roles := list "server" "peer" "client" }}
{{- range $application, $_ := include "etcd.applications" . | fromJson }}
{{- $roles = append $roles (print "app-" $application) }}
{{- end }}
{{- range $role := $roles }}
---
apiVersion: cert-manager.io/v1
kind: Certificate
{{ include "etcd.metadata" (list $ (print "-" $role)) }}
spec:
  secretName: {{ include "etcd.tlsSecret" (list $ $role) }}
  {{- if eq $role "client" }}
  # With authentication enabled, this is the user name. Only the jobs may have this secret.
  commonName: root
  usages: [digital signature, key encipherment, client auth]
  {{- else if hasPrefix "app-" $role }}
  commonName: {{ trimPrefix "app-" $role | quote }}
  usages: [digital signature, key encipherment, client auth]
  {{- else }}
  commonName: {{ $name }}-{{ $role }}
  usages: [digital signature, key encipherment, server auth, client auth]
  dnsNames:
    {{- range $suffix := list "" "-replica" }}
    - "*.{{ include "etcd.headless" (list $ $suffix) }}.{{ $domain }}"
    - "*.{{ include "etcd.headless" (list $ $suffix) }}.{{ $domain }}.{{ $.Values.clusterDomain }}"
    {{- end }}
  {{- end }}
  {{- if eq $role "peer" }}
    # A member checks a peer's address against these names. A wildcard needs a reverse lookup, which
    # not every DNS server supports, so all members that the cluster may grow to are listed.
    {{- range until 7 }}
    - {{ $name }}-{{ . }}.{{ include "etcd.domain" (list $ "") }}
    {{- end }}
    {{- range until (int $.Values.readReplicas) }}
    - {{ $name }}-replica-{{ . }}.{{ include "etcd.domain" (list $ "-replica") }}
    {{- end }}
  {{- else if eq $role "server" }}
    - localhost
    {{- range include "etcd.sets" $ | fromJsonArray }}
    - {{ $name }}{{ . }}
    - {{ $name }}{{ . }}.{{ $.Release.Namespace }}
    - {{ $name }}{{ . }}.{{ $domain }}
    - {{ $name }}{{ . }}.{{ $domain }}.{{ $.Values.clusterDomain }}
    {{- end }}
    {{- with $.Values.tls.certManager.extraDnsNames }}{{ toYaml . | nindent 4 }}{{ end }}
  ipAddresses: [127.0.0.1, "::1"]
  {{- end }}
  duration: 2160h
  renewBefore: 720h
  privateKey:
    algorithm: ECDSA
    size: 256
    rotationPolicy: Always
  issuerRef: {{- $.Values.tls.certManager.issuerRef | default (dict "name" $name "kind" "Issuer") | toYaml | nindent 4 }}
{{- end }}
{{- end }}
