# Turns the continuous backup on in kubeadm's static pod. The name makes it one of kubeadm's `--patches`.
# For a bucket, change the URL, add the bucket's variables, and delete `volumeMounts` and `volumes`.
spec:
  containers:
    - name: etcd
      env:
        - name: ETCD_BACKUP_URL
          value: file:///mnt/backup/etcd
        - name: ETCD_BACKUP_KEY_FILE
          value: /etc/kubernetes/pki/etcd/backup.key
      volumeMounts:
        - name: etcd-backup
          mountPath: /mnt/backup/etcd
  volumes:
    - name: etcd-backup
      hostPath:
        path: /mnt/backup/etcd
        type: Directory
