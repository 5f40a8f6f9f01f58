# The steps of the procedures in deploy/manual/helm-chart.md and the runbooks. Source this file in bash. The functions use
# kubectl's current namespace, and stop at the first command that fails. None deletes a claim.
#
# They only call kubectl and curl. What decides about data is in the image: see crates/etcd-pod/src/rules.

STATEFULSET=${STATEFULSET:-etcd}
# The member in which etcdctl runs.
VIA=$STATEFULSET-0
# How long one step may take.
WAIT_SECONDS=${WAIT_SECONDS:-600}

# Each file uses only those above it.
PROCEDURES=$(dirname "${BASH_SOURCE[0]}")/procedures
source "$PROCEDURES/steps.sh"
source "$PROCEDURES/pods.sh"
source "$PROCEDURES/members.sh"
source "$PROCEDURES/jobs.sh"
source "$PROCEDURES/volumes.sh"
source "$PROCEDURES/orders.sh"
source "$PROCEDURES/survey.sh"
source "$PROCEDURES/force.sh"
source "$PROCEDURES/empty.sh"
source "$PROCEDURES/restore.sh"
