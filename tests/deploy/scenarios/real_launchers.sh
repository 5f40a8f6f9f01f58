# The launchers that can run here themselves.
source $CHECK/scripts/launchers/common.sh
for script in envtest kubeadm; do source $CHECK/scripts/launchers/$script.sh; done
