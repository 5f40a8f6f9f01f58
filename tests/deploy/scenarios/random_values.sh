# Random changes of the values, also interrupted and repeated, among deleted pods and one lost volume.
# ETCD_TEST_SEED and ETCD_TEST_ROUNDS choose them.
source $CHECK/scripts/control_plane.sh

RANDOM=${SEED:=1}
voters=3 read_replicas=0 lost_round=$((RANDOM % ${ROUNDS:=8}))
render
settled 3

# Asks each pod for ever. One that serves without the first key belongs to a second cluster.
check_pods() {
  local address answer
  while sleep 0.5; do
    for address in $(kubectl get pod --output jsonpath='{..status.podIP}'); do
      answer=$(etcdctl --endpoints "$address:2379" --command-timeout 500ms get key/100 2> /dev/null) || continue
      [ -n "$answer" ] || echo "$address serves another cluster" >> violations
      etcdctl --endpoints "$address:2379" --command-timeout 500ms put "acknowledged/$((++count))" "" &> /dev/null || continue
      echo "acknowledged/$count" >> acknowledged
    done
  done
}
count=0
: > violations
check_pods &
checker=$!

change() {
  local sizes=(1 3 3 4 5)
  case $((RANDOM % 6)) in
    0 | 1 | 2) voters=${sizes[RANDOM % 5]} ;;
    3) read_replicas=$((RANDOM % 3)) ;;
    4) template=$RANDOM ;;
    5) deleted=etcd-$((RANDOM % voters)) ;;
  esac
  say "$voters voters, $read_replicas read replicas, template ${template:=0}${deleted:+, $deleted is deleted}"
  render --set-string "podAnnotations.template=$template" --set "replicaCount=$voters,readReplicas=$read_replicas"
  [ -z "${deleted-}" ] || kubectl delete pod "$deleted" --wait=false --ignore-not-found
  deleted=
}

for ((round = 0; round < ROUNDS; round++)); do
  say "round $round of seed $SEED"
  if ((round >= lost_round && voters >= 3)); then
    pod=etcd-$((RANDOM % voters)) lost_round=$ROUNDS
    say "$pod loses its data"
    lose_data "$pod"
  fi
  change
  while ((RANDOM % 2)); do
    # The pause decides where the next change interrupts this one.
    sleep $((RANDOM % 12))
    change
  done
  settled $voters $read_replicas
  prints "" cat violations
done
kill $checker
prints "" eval 'comm -23 <(sort acknowledged) <(ctl get acknowledged/ --prefix --keys-only | sort)'
say "none of $(wc --lines < acknowledged) acknowledged writes is lost"
