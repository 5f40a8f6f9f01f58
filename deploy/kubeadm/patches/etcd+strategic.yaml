# kubeadm's manifest expects an image that runs as root, because only root can read its keys.
spec:
  securityContext:
    runAsUser: 0
    runAsGroup: 0
