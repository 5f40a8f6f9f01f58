# The rendered chart grows, loses a volume and shrinks. This scenario is short, since the extended tier runs it.
source $CHECK/scripts/control_plane.sh

render --set replicaCount=1
settled 1
say "two more pods join, although the first one is down when they start"
stopped=$(processes etcd-0)
kill -STOP $stopped
render --set replicaCount=3
for pod in etcd-1 etcd-2; do eventually logs $pod "only the first pod founds a cluster"; done
kill -CONT $stopped || true
settled 3

say "the first pod rejoins with an empty volume"
members=$(ctl member list)
lose_data etcd-0
settled 3
prints "$members" ctl member list

say "two pods leave at once"
render --set replicaCount=1
settled 1
