# envtest, which can run here itself. kubeadm has its own scenarios.
source $CHECK/scripts/launchers/common.sh
source $CHECK/scripts/launchers/envtest.sh
