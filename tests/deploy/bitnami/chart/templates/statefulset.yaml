{{- $domain := printf "%s.svc.cluster.local" .Release.Namespace }}
{{- $client := ternary "https" "http" (not (empty .Values.auth.client.secureTransport)) }}
{{- $peer := ternary "https" "http" (not (empty .Values.auth.peer.secureTransport)) }}
{{- $members := list }}
{{- range until (int .Values.replicaCount) }}
{{- $members = append $members (printf "etcd-%d=%s://etcd-%d.etcd-headless.%s:2380" . $peer . $domain) }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: etcd, namespace: {{ .Release.Namespace }}}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: etcd-headless
  podManagementPolicy: Parallel
  selector:
    matchLabels: &labels {app.kubernetes.io/name: etcd, app.kubernetes.io/component: etcd}
  {{- if .Values.persistentVolumeClaimRetentionPolicy.enabled }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: {{ .Values.persistentVolumeClaimRetentionPolicy.whenDeleted }}}
  {{- end }}
  template:
    metadata: {labels: *labels}
    spec:
      securityContext: {fsGroup: 1001, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: etcd
          image: {{ .Values.image.registry }}/{{ .Values.image.repository }}:{{ .Values.image.tag }}
          securityContext: {runAsUser: 1001, runAsGroup: 1001, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          {{- with .Values.lifecycleHooks }}
          lifecycle: {{ toJson . }}
          {{- end }}
          ports: [{name: client, containerPort: 2379}, {name: peer, containerPort: 2380}]
          readinessProbe: {{ toJson .Values.customReadinessProbe }}
          env:
            - {name: MY_POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: ETCD_NAME, value: $(MY_POD_NAME)}
            - {name: ETCD_DATA_DIR, value: /bitnami/etcd/data}
            - {name: ETCD_DISASTER_RECOVERY, value: {{ ternary "yes" "no" .Values.disasterRecovery.enabled | quote }}}
            - {name: ETCD_AUTH_TOKEN, value: "jwt,priv-key=/secrets/etcd-jwt-token/jwt-token.pem,sign-method=RS256,ttl=10m"}
            - {name: ETCD_LISTEN_CLIENT_URLS, value: "{{ $client }}://0.0.0.0:2379"}
            - {name: ETCD_LISTEN_PEER_URLS, value: "{{ $peer }}://0.0.0.0:2380"}
            - {name: ETCD_ADVERTISE_CLIENT_URLS, value: "{{ $client }}://$(MY_POD_NAME).etcd-headless.{{ $domain }}:2379,{{ $client }}://etcd.{{ $domain }}:2379"}
            - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "{{ $peer }}://$(MY_POD_NAME).etcd-headless.{{ $domain }}:2380"}
            - {name: ETCD_INITIAL_CLUSTER, value: {{ join "," $members | quote }}}
            - {name: ETCD_INITIAL_CLUSTER_TOKEN, value: etcd-cluster-k8s}
            {{- $secrets := list "etcd-jwt-token" }}
            {{- range $prefix, $tls := dict "ETCD" .Values.auth.client "ETCD_PEER" .Values.auth.peer }}
            {{- if $tls.useAutoTLS }}
            - {name: {{ $prefix }}_AUTO_TLS, value: "true"}
            {{- else if $tls.secureTransport }}
            {{- $secrets = append $secrets $tls.existingSecret }}
            - {name: {{ $prefix }}_CERT_FILE, value: /secrets/{{ $tls.existingSecret }}/cert.pem}
            - {name: {{ $prefix }}_KEY_FILE, value: /secrets/{{ $tls.existingSecret }}/key.pem}
            {{- end }}
            {{- if $tls.enableAuthentication }}
            - {name: {{ $prefix }}_CLIENT_CERT_AUTH, value: "true"}
            - {name: {{ $prefix }}_TRUSTED_CA_FILE, value: /secrets/{{ $tls.existingSecret }}/ca.crt}
            {{- end }}
            {{- end }}
          volumeMounts:
            - {name: data, mountPath: /bitnami/etcd}
            {{- range $secrets }}
            - {name: {{ . }}, mountPath: /secrets/{{ . }}}
            {{- end }}
      volumes:
        {{- range $secrets }}
        - {name: {{ . }}, secret: {secretName: {{ . }}}}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Gi}}}
