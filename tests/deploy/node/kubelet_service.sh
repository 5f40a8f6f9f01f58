#!/bin/bash
# Stands in for systemctl on a host whose only unit is the kubelet's, with kubeadm's drop-in. The host runs `supervise`.
case "$*" in
  supervise)
    while sleep 0.5; do
      [ -e /run/kubelet.started ] || continue
      source /var/lib/kubelet/kubeadm-flags.env
      kubelet --bootstrap-kubeconfig /etc/kubernetes/bootstrap-kubelet.conf --kubeconfig /etc/kubernetes/kubelet.conf \
        --config /var/lib/kubelet/config.yaml $KUBELET_KUBEADM_ARGS &
      echo $! > /run/kubelet.pid
      wait $!
      rm /run/kubelet.pid
    done ;;
  "stop kubelet")
    rm --force /run/kubelet.started
    [ ! -e /run/kubelet.pid ] || kill "$(< /run/kubelet.pid)"
    while [ -e /run/kubelet.pid ]; do sleep 0.1; done ;;
  "restart kubelet" | "start kubelet") "$0" stop kubelet && touch /run/kubelet.started ;;
  "is-active kubelet") if [ -e /run/kubelet.started ]; then echo active; else echo inactive; exit 3; fi ;;
  daemon-reload | "status kubelet" | "is-enabled kubelet") ;;
  *) echo "Unit $2.service could not be found."; exit 4 ;;
esac
