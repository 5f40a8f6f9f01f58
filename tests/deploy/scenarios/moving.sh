# Three members move from etcd and back under a Kubernetes API server, live and by stopping.
# ETCD_TEST_KEYS, which arrives as KEYS, sets the number of other keys. There is a lease for every ten.
cluster=$(printf 'm%s=http://127.0.0.1:238%s,' 1 1 2 2)m3=http://127.0.0.1:2383
endpoints=http://127.0.0.1:2371,http://127.0.0.1:2372,http://127.0.0.1:2373
identity() { echo --name m$1 --initial-cluster $cluster --initial-advertise-peer-urls http://127.0.0.1:238$1; }

# start PROGRAM DIRECTORY
start() {
  members=()
  for n in 1 2 3; do
    $1 $(identity $n) --data-dir $2$n --listen-peer-urls http://127.0.0.1:238$n --max-txn-ops 1000 \
      --{listen,advertise}-client-urls=http://127.0.0.1:237$n &>> m$n.log &
    members+=($!)
  done
}
stop() { kill -KILL "$@"; wait "$@" || true; }

start go-etcd old
etcd grpc-proxy start --endpoints $endpoints --listen-addr 127.0.0.1:2379 &> proxy.log &
eventually etcdctl put first key
for ((key = 0; key < ${KEYS:-1000}; key += 1000)); do
  # Eight digits are valid base64.
  echo "{\"success\":[$(seq -s, -f '{"request_put":{"key":"%08.0f","value":"AAAA"}}' $key $((key + 999)))]}" |
    curl --silent --fail --data @- --output /dev/null http://127.0.0.1:2371/v3/kv/txn
done
seq -f 'url = http://127.0.0.1:2371/v3/lease/grant?%.0f' $((${KEYS:-1000} / 10)) |
  curl --silent --fail --parallel --data '{"TTL": 3600}' --config - > /dev/null
issue admin /O=system:masters/CN=admin IP:127.0.0.1
kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 192.0.2.1 \
  --tls-cert-file admin/tls.crt --tls-private-key-file admin/tls.key --client-ca-file ca.crt \
  --service-account-issuer check --service-account-key-file admin/tls.crt \
  --service-account-signing-key-file admin/tls.key --service-cluster-ip-range 10.96.0.0/24 &> kube-apiserver.log &
api() { curl --silent --fail --cacert ca.crt --cert admin/tls.crt --key admin/tls.key "https://127.0.0.1:6443/$1" "${@:2}"; }
eventually api readyz
maps=api/v1/namespaces/default/configmaps
api "$maps?watch" --no-buffer > events &
touch written failed
for ((n = 0; ; n++)); do
  [ ! -e enough ] || break
  api $maps --json "{\"metadata\":{\"name\":\"c$n\"}}" --write-out '%{stderr}%{time_total}\n' >> written 2>> seconds || echo $n >> failed
done &
writer=$!

count() { grep --count '"uid"' written || true; }
reaches() { (($(count) >= $1)); }
lists() { api metrics | grep ^apiserver_watch_cache_initializations_total; }
goes_on() {
  eventually reaches $(($(count) + 20))
  say "$1: the slowest write took $(sort --numeric-sort seconds | tail --lines 1) s; $(wc --lines < failed) have failed"
  : > seconds
}

# live PROGRAM DIRECTORY [FLAG]
live() {
  local hosts=()
  for n in 1 2 3; do
    etcdutl follow --fence --trigger-file $2.trigger$n --from $endpoints $(identity $n) --data-dir $2$n "${@:3}" &> $2$n.log &
    hosts+=($!)
  done
  for n in 1 2 3; do eventually grep "caught up" $2$n.log; done
  goes_on following
  local signalled=${EPOCHREALTIME/./} ready
  touch $2.trigger1
  for host in "${hosts[@]}"; do wait $host; done
  ready=${EPOCHREALTIME/./}
  stop "${members[@]}"
  start $1 $2
  say "the directories for $1 were ready $(((ready - signalled) / 1000)) ms after the signal"
  goes_on "live to $1"
}

goes_on "on etcd"
listed=$(lists)
live etcd new
live go-etcd back --target-version=3.7
[ ! -s failed ]
prints "$listed" lists

stop "${members[@]}"
start etcd back
goes_on "in place"
# The writer goes on, so a member may be refused. The manual then exports the most up-to-date one.
for member in "${members[@]}"; do kill $member; wait $member || true; done
refused=
for n in 1 2 3; do etcdutl rollback --data-dir back$n --dry-run &> dry-run$n || refused=$n; done
if [ "$refused" ]; then
  newest=$(for n in 1 2 3; do sed -En "s/.*last entry has term ([0-9]+), index ([0-9]+).*/\1 \2 $n/p" dry-run$n; done |
    sort --key 1,1n --key 2,2n | tail --lines 1 | cut --delimiter ' ' --fields 3)
  for n in 1 2 3; do etcdutl export --data-dir back$newest --member m$n --to exported$n; done
  start go-etcd exported
else
  for n in 1 2 3; do etcdutl rollback --data-dir back$n; done
  start go-etcd back
fi
goes_on "rolled back"

touch enough
wait $writer
versions() { jq --raw-output "$1"'.metadata | .resourceVersion + " " + .name' "${@:2}"; }
missing() { comm -23 <(versions "" written | sort) <(versions "$@" | sort); }
api $maps > listed
other_keys() { etcdctl get g --from-key --limit 1 --write-out json | jq .count; }
prints $key other_keys
prints "" missing '.items[]' listed
eventually prints "" missing .object events
versions "" written | sort --check --numeric-sort --unique
versions .object events | sort --check --numeric-sort --unique
say "$(count) writes are stored, and were watched in order"
