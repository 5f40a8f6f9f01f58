# Generated from deploy/helm by `cargo xtask deploy-check --render`, with `--set tls.enabled=true,snapshots.enabled=true --show-only templates/snapshots.yaml`. Checksum: c5b5632d13d0f022
---
# Source: etcd/templates/snapshots.yaml
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: etcd-snapshots
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
  annotations:
    helm.sh/resource-policy: keep
spec:
  accessModes: [ReadWriteOnce]
  resources:
    requests:
      storage: 10Gi
---
# Source: etcd/templates/snapshots.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-snapshot-even-days
  namespace: "etcd"
  labels:
    app.kubernetes.io/component: snapshot
    app.kubernetes.io/name: etcd
spec:
  schedule: "30 0 2-30/2 * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 1500
      template:
        metadata:
          labels:
            etcd-client: "true"
        spec:
          serviceAccountName: "etcd"
          # A Service called etcd would add variables such as ETCD_PORT, which look like misspelt settings.
          enableServiceLinks: false
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          containers:
            - name: snapshot
              # Only a complete snapshot replaces the file, which is set aside if its revision is higher.
              command: [/usr/local/bin/etcdctl, pod, --snapshot=/snapshots/even-days.db]
              image: etcd-rust:3.7.5-0.3.0
              imagePullPolicy: IfNotPresent
              terminationMessagePolicy: FallbackToLogsOnError
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 100m
                  memory: 128Mi
              env:
                - name: ETCDCTL_ENDPOINTS
                  value: https://etcd.etcd.svc:2379
                - name: ETCDCTL_CACERT
                  value: /etc/etcd/client/ca.crt
                - name: ETCDCTL_CERT
                  value: /etc/etcd/client/tls.crt
                - name: ETCDCTL_KEY
                  value: /etc/etcd/client/tls.key
              volumeMounts:
                - {name: snapshots, mountPath: /snapshots}
                - {name: client-tls, mountPath: /etc/etcd/client, readOnly: true}
          volumes:
            - name: snapshots
              persistentVolumeClaim:
                claimName: etcd-snapshots
            - name: client-tls
              secret:
                secretName: etcd-client-tls
                # 0440, for the pod's group.
                defaultMode: 288
---
# Source: etcd/templates/snapshots.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-snapshot-hourly
  namespace: "etcd"
  labels:
    app.kubernetes.io/component: snapshot
    app.kubernetes.io/name: etcd
spec:
  schedule: "0 * * * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 1500
      template:
        metadata:
          labels:
            etcd-client: "true"
        spec:
          serviceAccountName: "etcd"
          # A Service called etcd would add variables such as ETCD_PORT, which look like misspelt settings.
          enableServiceLinks: false
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          containers:
            - name: snapshot
              # Only a complete snapshot replaces the file, which is set aside if its revision is higher.
              command: [/usr/local/bin/etcdctl, pod, --snapshot=/snapshots/hourly.db]
              image: etcd-rust:3.7.5-0.3.0
              imagePullPolicy: IfNotPresent
              terminationMessagePolicy: FallbackToLogsOnError
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 100m
                  memory: 128Mi
              env:
                - name: ETCDCTL_ENDPOINTS
                  value: https://etcd.etcd.svc:2379
                - name: ETCDCTL_CACERT
                  value: /etc/etcd/client/ca.crt
                - name: ETCDCTL_CERT
                  value: /etc/etcd/client/tls.crt
                - name: ETCDCTL_KEY
                  value: /etc/etcd/client/tls.key
              volumeMounts:
                - {name: snapshots, mountPath: /snapshots}
                - {name: client-tls, mountPath: /etc/etcd/client, readOnly: true}
          volumes:
            - name: snapshots
              persistentVolumeClaim:
                claimName: etcd-snapshots
            - name: client-tls
              secret:
                secretName: etcd-client-tls
                # 0440, for the pod's group.
                defaultMode: 288
---
# Source: etcd/templates/snapshots.yaml
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-snapshot-odd-days
  namespace: "etcd"
  labels:
    app.kubernetes.io/component: snapshot
    app.kubernetes.io/name: etcd
spec:
  schedule: "30 0 1-31/2 * *"
  concurrencyPolicy: Forbid
  startingDeadlineSeconds: 600
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs would block all later ones.
      activeDeadlineSeconds: 1500
      template:
        metadata:
          labels:
            etcd-client: "true"
        spec:
          serviceAccountName: "etcd"
          # A Service called etcd would add variables such as ETCD_PORT, which look like misspelt settings.
          enableServiceLinks: false
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          containers:
            - name: snapshot
              # Only a complete snapshot replaces the file, which is set aside if its revision is higher.
              command: [/usr/local/bin/etcdctl, pod, --snapshot=/snapshots/odd-days.db]
              image: etcd-rust:3.7.5-0.3.0
              imagePullPolicy: IfNotPresent
              terminationMessagePolicy: FallbackToLogsOnError
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 100m
                  memory: 128Mi
              env:
                - name: ETCDCTL_ENDPOINTS
                  value: https://etcd.etcd.svc:2379
                - name: ETCDCTL_CACERT
                  value: /etc/etcd/client/ca.crt
                - name: ETCDCTL_CERT
                  value: /etc/etcd/client/tls.crt
                - name: ETCDCTL_KEY
                  value: /etc/etcd/client/tls.key
              volumeMounts:
                - {name: snapshots, mountPath: /snapshots}
                - {name: client-tls, mountPath: /etc/etcd/client, readOnly: true}
          volumes:
            - name: snapshots
              persistentVolumeClaim:
                claimName: etcd-snapshots
            - name: client-tls
              secret:
                secretName: etcd-client-tls
                # 0440, for the pod's group.
                defaultMode: 288
---
# Source: etcd/templates/snapshots.yaml
# Never scheduled: the template of the job that restores the file $(SNAPSHOT) to the first member's
# volume.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: etcd-restore
  namespace: "etcd"
  labels:
    app.kubernetes.io/name: etcd
spec:
  suspend: true
  schedule: "@yearly"
  jobTemplate:
    spec:
      backoffLimit: 0
      template:
        metadata:
          labels:
            {}
        spec:
          serviceAccountName: "etcd"
          # A Service called etcd would add variables such as ETCD_PORT, which look like misspelt settings.
          enableServiceLinks: false
          securityContext:
            fsGroup: 65532
            fsGroupChangePolicy: OnRootMismatch
            runAsGroup: 65532
            runAsNonRoot: true
            runAsUser: 65532
            seccompProfile:
              type: RuntimeDefault
          restartPolicy: Never
          containers:
            - name: restore
              command:
                - /usr/local/bin/etcdutl
                - member
                - restore
                - /snapshots/$(SNAPSHOT)
                - --initial-cluster=etcd-0=https://etcd-0.etcd-peers.etcd.svc:2380
              image: etcd-rust:3.7.5-0.3.0
              imagePullPolicy: IfNotPresent
              terminationMessagePolicy: FallbackToLogsOnError
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities:
                  drop: [ALL]
              resources:
                requests:
                  cpu: 100m
                  memory: 128Mi
              env:
                - {name: DIRECTORY, value: data}
                - {name: ETCD_DATA_DIR, value: "/var/lib/etcd/$(DIRECTORY)"}
                - {name: ETCD_NAME, value: etcd-0}
                - {name: ETCD_INITIAL_ADVERTISE_PEER_URLS, value: "https://etcd-0.etcd-peers.etcd.svc:2380"}
                - {name: RESTORE_MEMBER_DIR, value: /var/lib/etcd/data}
                - {name: TMPDIR, value: /var/lib/etcd}
              volumeMounts:
                - {name: snapshots, mountPath: /snapshots, readOnly: true}
                - {name: data, mountPath: /var/lib/etcd}
          volumes:
            - name: snapshots
              persistentVolumeClaim:
                claimName: etcd-snapshots
            - name: data
              persistentVolumeClaim:
                claimName: data-etcd-0
