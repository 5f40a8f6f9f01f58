{{- if .Values.snapshots.enabled }}
{{- $name := include "etcd.name" . }}
{{- $claim := .Values.snapshots.existingClaim | default (print $name "-snapshots") }}
{{- if not .Values.snapshots.existingClaim }}
---
apiVersion: v1
kind: PersistentVolumeClaim
{{ include "etcd.metadata" (list . "-snapshots") }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- include "etcd.claim" (list . .Values.snapshots (lookup "v1" "PersistentVolumeClaim" .Release.Namespace $claim)) | nindent 2 }}
{{- end }}
{{- range $file, $schedule := .Values.snapshots.schedules }}
{{- if $schedule }}
---
apiVersion: batch/v1
kind: CronJob
{{ include "etcd.metadata" (list $ (print "-snapshot-" $file) (dict "app.kubernetes.io/component" "snapshot")) }}
spec:
  schedule: {{ quote $schedule }}
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 1500
      template:
        metadata:
          labels: {{- include "etcd.labels" (list $ (dict (print $name "-client") "true")) | nindent 12 }}
        spec:
          {{- include "etcd.jobPod" $ | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: snapshot
              # Only a complete snapshot replaces the file, which is set aside if its revision is higher.
              command: [/usr/local/bin/etcdctl, pod, --snapshot=/snapshots/{{ $file }}.db]
              {{- include "etcd.client" (list $ (include "etcd.clientUrl" $)) | nindent 14 }}
              volumeMounts:
                - {name: snapshots, mountPath: /snapshots}
                {{- if include "etcd.hasSecret" (list $ "client") }}
                - {name: client-tls, mountPath: /etc/etcd/client, readOnly: true}
                {{- end }}
          volumes:
            - name: snapshots
              persistentVolumeClaim:
                claimName: {{ $claim }}
            {{- if include "etcd.hasSecret" (list $ "client") }}{{ include "etcd.tlsVolume" (list $ "client") | nindent 12 }}{{ end }}
{{- end }}
{{- end }}
{{- if .Values.persistence.enabled }}
{{- $url := include "etcd.peerUrl" (list . 0) }}
---
# Never scheduled: the template of the job that restores the file $(SNAPSHOT) to the first member's
# volume.
apiVersion: batch/v1
kind: CronJob
{{ include "etcd.metadata" (list . "-restore") }}
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels: {{- include "etcd.labels" (list .) | nindent 12 }}
        spec:
          {{- include "etcd.jobPod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: restore
              command:
                - /usr/local/bin/etcdutl
                - member
                - restore
                - /snapshots/$(SNAPSHOT)
                - --initial-cluster={{ $name }}-0={{ $url }}
              {{- include "etcd.container" . | nindent 14 }}
              resources: {{- toYaml .Values.jobResources | nindent 16 }}
              env: {{- include "etcd.restoreVariables" . | nindent 16 }}
              volumeMounts:
                - {name: snapshots, mountPath: /snapshots, readOnly: true}
                - {name: data, mountPath: /var/lib/etcd}
          volumes:
            - name: snapshots
              persistentVolumeClaim:
                claimName: {{ $claim }}
            - name: data
              persistentVolumeClaim:
                claimName: data-{{ $name }}-0
{{- end }}
{{- end }}
