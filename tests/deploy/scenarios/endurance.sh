# A control plane stores its objects in the manual's three hosts, with TLS and the continuous backup. Each round
# has one fault. No acknowledged write may be lost, no alert may fire without a cause, and the members may not grow.
source $CHECK/scripts/member_hosts.sh
ROUNDS=${ROUNDS:-6} ROUND_SECONDS=120
# Fewer rounds would compare with members that have not yet filled their caches and logs.
MIN_ROUNDS_FOR_GROWTH=15
# What the heap of m1 may gain from the middle third of the rounds to the last. With 60 rounds that is 36 MiB a day.
MAX_HEAP_RISE_KIB=1024
# The faults do cause elections, and fail the proposals in flight.
CAUSED_ALERTS='EtcdLeaderChangesOften|EtcdProposalsFail'

export URL=file:///run/archive
printf '%s\n' ETCD_BACKUP_URL=$URL ETCD_BACKUP_KEY_FILE=/etc/etcd/backup.key > backup.env
documented install/make-certificates-1
documented backup/before-you-start-1
for host in m1 m2 m3; do
  cp --recursive $host backup.{key,env} $HOSTS/$host
  on $host documented install/configure-each-host-1
  sed --in-place /^ETCD_AUTO_COMPACTION/d $HOSTS/$host/etc/etcd.conf
  on $host documented backup/on-hosts-1
  on $host documented install/start-the-members-1
done
documented install/connect-1
STORE_FLAGS=(--etcd-servers $ETCDCTL_ENDPOINTS --etcd-cafile ca.crt --etcd-certfile root.crt --etcd-keyfile root.key
  --etcd-compaction-interval 1m --event-ttl 5m)
source $CHECK/scripts/control_plane.sh

cat > prometheus.yaml <<END
global: {scrape_interval: 10s, evaluation_interval: 10s}
rule_files: [deploy/helm/monitoring/etcd-rules.yaml]
scrape_configs: [{job_name: etcd, static_configs: [{targets: [10.0.0.1:2381, 10.0.0.2:2381, 10.0.0.3:2381]}]}]
END
prometheus --config.file prometheus.yaml --storage.tsdb.path prometheus --web.listen-address 127.0.0.1:9090 &> prometheus.log &
# query EXPRESSION FILTER
query() {
  curl --silent --fail http://127.0.0.1:9090/api/v1/query --data-urlencode "query=$1" | jq --raw-output ".data.result[] | $2"
}
alerts() { query "count by (alertname) (max_over_time(ALERTS{$1}[1w]))" .metric.alertname; }
# heap_rise SECONDS: prints by how many KiB the heap of m1, without its caches and its index, is higher in the last seconds
# than in as many before. It compares the 10th percentiles: requests, watchers and leadership come and go, and a leak stays.
heap_rise() {
  local m1='{instance="10.0.0.1:2381"}'
  local heap="etcd_memory_allocated_bytes$m1 - etcd_index_bytes - sum without (cache) (etcd_memory_cache_bytes)"
  query "round((quantile_over_time(0.1, ($heap)[$1s:]) - quantile_over_time(0.1, ($heap)[$1s:] offset $1s)) / 1024)" '.value[1]' |
    grep --extended-regexp --line-regexp -- '-?[0-9]+'
}
eventually prints 3 query 'sum(up)' '.value[1]'

kubectl create namespace load
kubectl config set-context --current --namespace load
kubectl create deployment web --image etcd-rust:$IMAGE_TAG --replicas 2 -- etcd gateway start
# call METHOD PATH CONTENT_TYPE BODY
call() {
  curl --silent --show-error --fail --fail-early --max-time 30 --cacert ca.crt --cert admin/tls.crt --key admin/tls.key \
    --request $1 "https://10.244.0.1:6443/api/v1/namespaces/load/$2" --header "Content-Type: application/$3" --data "$4" > /dev/null
}
create() { call POST configmaps yaml "{metadata: {name: $1}, data: {value: '$2'}}"; }
rewrite() { call PATCH 'configmaps/large-[1-15]' merge-patch+json "{\"data\": {\"value\": \"$(openssl rand -hex 10000)\"}}"; }
for n in {1..15}; do create large-$n ""; done
rewrite
# Creates small objects that stay, and rewrites large ones.
write() {
  local n=0
  until [ -e stop ]; do
    if create kept-$((++n)) $n; then echo "kept-$n $n" >> acknowledged; else echo $n >> failed; fi
    if rewrite; then echo $n >> rewritten; fi
    sleep 1
  done
}
touch acknowledged failed
write &
writer=$!

signal() { on $1 systemctl kill --signal $2 etcd; }
# outage HOST: lets half a minute pass, after which both other members must take writes.
outage() {
  local n
  sleep 30
  for n in 1 2 3; do
    [ m$n = $1 ] || ETCDCTL_ENDPOINTS=https://10.0.0.$n:2379 eventually etcdctl put /without $1
  done
}
fault_kill() { crash $1; outage $1; on $1 systemctl start etcd; }
fault_pause() { signal $1 STOP; outage $1; signal $1 CONT; }
fault_partition() { ip link set $1 nomaster; outage $1; ip link set $1 master hosts; }
fault_restart() { on $1 systemctl restart etcd; }
fault_wipe() { lose $1; on $1 documented runbook-lost-member/rejoin-the-cluster-1; }
fault_archive() { chmod 0 archive; eventually prints 1 query 'max(etcd_backup_lag_seconds) > bool 45' '.value[1]'; chmod 755 archive; }
# The process of m1 never ends, so that a leak has the whole run to show.
FAULTS=("kill m2" "wipe m3" "pause m1" "archive m2" "partition m1" "restart m3" "partition m2" "kill m3" "wipe m2")

id_of() { etcdctl member list | awk -F ', ' -v name=$1 '$3 == name {print $1}'; }
lead() { etcdctl move-leader "$(id_of $1)"; }
has_written_since() { (($(wc --lines < acknowledged) > $1)); }
# Prints the resident MiB and the descriptors of m1, and the MiB of all data directories.
usage() {
  local process=/proc/$(on m1 systemctl show etcd --property MainPID --value)
  echo $(on m1 awk '/^VmRSS/ {print int($2 / 1024)}' $process/status) $(on m1 ls $process/fd | wc --lines) \
    $(du --summarize --total --block-size 1M $HOSTS/m[123]/data/ | awk 'END {print $1}')
}

start=$SECONDS
for ((round = 0; round < ROUNDS; round++)); do
  end=$((SECONDS + ROUND_SECONDS))
  read -r fault host <<< "${FAULTS[round % ${#FAULTS[@]}]}"
  # The number of faults is odd, so each hits the leader at least every second time.
  if ((round % 2 == 0)); then eventually lead $host; fi
  eventually kubectl rollout restart deployment/web
  fault_$fault $host
  eventually etcdctl endpoint health
  eventually has_written_since $(wc --lines < acknowledged)
  eventually kubectl rollout status deployment/web --timeout 1m
  if ((SECONDS < end)); then sleep $((end - SECONDS)); fi
  usage >> usage
  say "round $((round + 1)) of $ROUNDS: $fault $host; memory, descriptors, disk: $(tail --lines 1 usage)"
done
third_seconds=$(((SECONDS - start) / 3))
heap_rise_kib=$(heap_rise $third_seconds)
touch stop
wait $writer

say "Kubernetes has all $(wc --lines < acknowledged) acknowledged objects; $(wc --lines < failed) others have failed"
kubectl get configmaps --output json | jq --raw-output '.items[] | "\(.metadata.name) \(.data.value)"' | sort > stored
prints "" comm -23 <(sort acknowledged) stored
# A key's version counts its creation, the first rewrite, and those of the writer.
etcdctl get /registry/configmaps/load/large- --prefix --write-out json |
  jq --exit-status --argjson count "$(wc --lines < rewritten)" '[.kvs[].version] | min >= $count + 2'

say "the members and a restore of the backup have the same keys"
revision=$(etcdctl get none --write-out json | jq .header.revision)
digest() { ETCDCTL_ENDPOINTS=$1 etcdctl get / --prefix "${@:2}" --command-timeout 1m --write-out json | jq --exit-status .kvs | sha256sum; }
wanted=$(digest https://10.0.0.1:2379 --rev $revision)
for n in 2 3; do prints "$wanted" digest https://10.0.0.$n:2379 --rev $revision; done
eventually etcdutl backup restore $URL --backup-key-file backup.key --to-revision $revision --bump-revision 0 --data-dir restored
etcd --data-dir restored &> restored.log &
eventually prints "$wanted" digest http://127.0.0.1:2379
documented backup/check-the-backup-1

say "only the faults have caused alerts: $(alerts 'alertstate="firing"' | xargs)"
# This shows that Prometheus has evaluated the rules.
prints EtcdMemberDown alerts 'alertstate="pending", alertname="EtcdMemberDown"'
prints "" alerts "alertstate=\"firing\", alertname!~\"$CAUSED_ALERTS\""
prints "" etcdctl alarm list
eventually etcdctl doctor

if ((ROUNDS >= MIN_ROUNDS_FOR_GROWTH)); then
  say "the mean memory, and the peaks of descriptors and disk, rise by at most a tenth from the middle third to the last"
  # Memory has spikes of a few seconds, which a sample hits only by chance.
  awk -v rounds=$ROUNDS '
    { third = int((NR - 1) * 3 / rounds); memory[third] += $1; level[third, 1] = memory[third] / ++samples[third] }
    { for (n = 2; n <= 3; n++) if ($n > level[third, n]) level[third, n] = $n }
    END { for (n = 1; n <= 3; n++) if (level[2, n] > 1.1 * level[1, n]) exit 1 }' usage
else
  say "growth is not checked: that needs ETCD_TEST_ROUNDS=$MIN_ROUNDS_FOR_GROWTH or more"
fi

say "without its caches, the heap of m1 has risen by $heap_rise_kib KiB in $third_seconds s"
# Each third must have all faults, since they move the leadership and Kubernetes' watchers.
if ((ROUNDS >= 3 * ${#FAULTS[@]})); then
  ((heap_rise_kib <= MAX_HEAP_RISE_KIB)) || fail "that is $((heap_rise_kib * 86400 / third_seconds / 1024)) MiB a day"
else
  say "that is not checked: it needs ETCD_TEST_ROUNDS=$((3 * ${#FAULTS[@]})) or more"
fi
