{{- $backup := include "etcd.backup" . | fromYaml -}}
{{- if and $backup .Values.persistence.enabled }}
{{- $name := include "etcd.name" . }}
{{- $url := include "etcd.peerUrl" (list . 0) }}
---
# Never scheduled: the template of the job that restores the backup to the first member's
# volume.
apiVersion: batch/v1
kind: CronJob
{{ include "etcd.metadata" (list . "-restore-backup") }}
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels: {{- include "etcd.labels" (list . .Values.podLabels) | nindent 12 }}
          annotations: {{- toYaml .Values.podAnnotations | nindent 12 }}
        spec:
          {{- include "etcd.jobPod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: restore
              command:
                - /usr/local/bin/etcdutl
                - member
                - restore
                - --initial-cluster={{ $name }}-0={{ $url }}
              {{- with $backup.credentialsSecret }}
              envFrom:
                - secretRef:
                    name: {{ quote . }}
              {{- end }}
              {{- include "etcd.container" . | nindent 14 }}
              resources: {{- toYaml .Values.jobResources | nindent 16 }}
              env:
                {{- include "etcd.restoreVariables" . | nindent 16 }}
                - {name: ETCD_BACKUP_URL, value: {{ quote $backup.url }}}
                - {name: ETCD_BACKUP_KEY_FILE, value: /etc/etcd/backup/backup.key}
                {{- /* The server's settings may need others, which only the members have. */}}
                {{- range .Values.extraEnvVars }}
                {{- if not (regexMatch "^(ETCD_|TMPDIR$)" .name) }}{{ list . | toYaml | nindent 16 }}{{ end }}
                {{- end }}
              volumeMounts:
                - {name: backup-key, mountPath: /etc/etcd/backup, readOnly: true}
                - {name: data, mountPath: /var/lib/etcd}
          volumes:
            - {name: backup-key, secret: {secretName: {{ quote $backup.keySecret }}, defaultMode: 288}}
            - name: data
              persistentVolumeClaim:
                claimName: data-{{ $name }}-0
{{- end }}
{{- if $backup.verifySchedule }}
---
# Reads every byte of the live timeline. A failed job means that states cannot be restored.
apiVersion: batch/v1
kind: CronJob
{{ include "etcd.metadata" (list . "-verify-backup") }}
spec:
  schedule: {{ quote $backup.verifySchedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 1
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 172800
      template:
        metadata:
          labels: {{- include "etcd.labels" (list . .Values.podLabels) | nindent 12 }}
          annotations: {{- toYaml .Values.podAnnotations | nindent 12 }}
        spec:
          {{- include "etcd.jobPod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: verify
              command:
                - /usr/local/bin/etcdutl
                - backup
                - verify
                - {{ quote $backup.url }}
                - --timeline=live
                - --max-age=1h
                - --backup-key-file=/etc/etcd/backup/backup.key
              {{- with $backup.credentialsSecret }}
              envFrom:
                - secretRef:
                    name: {{ quote . }}
              {{- end }}
              {{- include "etcd.container" . | nindent 14 }}
              resources: {{- toYaml .Values.jobResources | nindent 16 }}
              {{- with .Values.extraEnvVars }}
              env: {{- toYaml . | nindent 16 }}
              {{- end }}
              volumeMounts:
                - {name: backup-key, mountPath: /etc/etcd/backup, readOnly: true}
          volumes:
            - {name: backup-key, secret: {secretName: {{ quote $backup.keySecret }}, defaultMode: 288}}
{{- end }}
