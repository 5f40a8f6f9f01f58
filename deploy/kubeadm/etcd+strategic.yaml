# Turns the continuous backup on in kubeadm's static pod. The name makes it one of kubeadm's `--patches`.
# Whoever may read the pods of kube-system can read these variables, so put no secret here.
spec:
  containers:
    - name: etcd
      env:
        - name: ETCD_BACKUP_URL
          value: file:///mnt/backup/etcd
        - name: ETCD_BACKUP_KEY_FILE
          value: /etc/kubernetes/pki/etcd/backup.key
        # For a bucket, change the URL, add its variables, such as these, and delete the rest of this file.
        # - {name: AWS_REGION, value: us-east-1}
        # - {name: AWS_ACCESS_KEY_ID, value: YOUR_KEY_ID}
        # - {name: AWS_SECRET_ACCESS_KEY_FILE, value: /etc/kubernetes/pki/etcd/bucket.key}
      volumeMounts:
        - name: etcd-backup
          mountPath: /mnt/backup/etcd
  volumes:
    - name: etcd-backup
      hostPath:
        path: /mnt/backup/etcd
        type: Directory
