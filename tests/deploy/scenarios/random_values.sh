# Random changes of the values, also broken, interrupted and repeated ones, among deleted pods, crashes and one lost volume.
# ETCD_TEST_SEED and ETCD_TEST_ROUNDS choose them.
source $CHECK/scripts/control_plane.sh

RANDOM=${SEED:=1}
voters=3 read_replicas=0 lost_round=$((RANDOM % ${ROUNDS:=8}))
kubectl create secret generic root --from-literal password=secret
values=(--set 'auth.enabled=true,extraEnvVars[0].name=ETCD_BCRYPT_COST,extraEnvVars[1].name=ETCD_MAX_TXN_OPS'
  --set resources.requests.memory=4Mi,image.pullPolicy=Never --set-string 'extraEnvVars[0].value=4')
right='image.tag=,extraEnvVars[1].value=128,resources.limits.memory=1Gi,auth.existingSecret=root'
faults=(image.tag=typo 'extraEnvVars[1].value=many' resources.limits.memory=8Mi auth.existingSecret=missing)
try_anonymously &

fault=${faults[RANDOM % 4]}
say "the installation has $fault"
render --set-string "$right" --set-string "$fault"
eventually kubectl get pod etcd-{0..2}
sleep $((RANDOM % 12))
render --set-string "$right"
fault=
settled 3

# Asks each pod for ever. One that serves without the first key belongs to a second cluster.
check_pods() {
  local address answer
  while sleep 0.5; do
    for address in $(kubectl get pod --output jsonpath='{..status.podIP}'); do
      answer=$(etcdctl --user root:secret --dial-timeout 500ms --endpoints "$address:2379" --command-timeout 500ms get key/100 2> /dev/null) || continue
      [ -n "$answer" ] || echo "$address serves another cluster" >> violations
      etcdctl --user root:secret --dial-timeout 500ms --endpoints "$address:2379" --command-timeout 500ms put "acknowledged/$((++count))" "" &> /dev/null || continue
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
  ((RANDOM % 2)) || fault=${faults[RANDOM % 4]}
  say "$voters voters, $read_replicas read replicas, template ${template:=0}${fault:+, $fault}${deleted:+, $deleted is deleted}"
  render --set-string "podAnnotations.template=$template,$right${fault:+,$fault}" --set "replicaCount=$voters,readReplicas=$read_replicas"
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
  if [ "$fault" ]; then
    sleep $((RANDOM % 20))
    pod=etcd-$((RANDOM % voters))
    say "$pod keeps crashing"
    keep_crashing "$pod"
    say "the values are corrected"
    render --set-string "$right"
    fault=
  fi
  settled $voters $read_replicas
  prints "" cat violations anonymous
done
kill $checker
prints "" eval 'comm -23 <(sort acknowledged) <(ctl get acknowledged/ --prefix --keys-only | sort)'
say "none of $(wc --lines < acknowledged) acknowledged writes is lost"
