# Ten real API servers share three members, each in a keyspace and with its default storage flags. cp-17 is restored,
# cp-18 migrates from etcd, and cp-19 leaves for etcd, while no call to another one fails. They outlast the leader's kill.
# An API server first compacts ten minutes after its start, so the scenario takes at least that long.
# shellcheck shell=bash source=/dev/null
PLANES=({10..19})
# Two of the API servers' intervals of compaction, and time to spare.
COMPACTION_TIMEOUT_SECONDS=900
ETCD_URL=http://127.0.0.1:12379
CONFIGMAPS=api/v1/namespaces/default/configmaps
SECRETS=api/v1/namespaces/default/secrets
export ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s
declare -A members=() api_servers=() writers=()

# start_member N: the long election timeout keeps a busy machine from causing elections.
start_member() {
  etcd --name "m$1" --data-dir "m$1/data" --auto-compaction-retention 1h --election-timeout 10000 \
    --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380 \
    --listen-peer-urls "http://10.0.0.$1:2380" --initial-advertise-peer-urls "http://10.0.0.$1:2380" \
    --listen-client-urls "https://10.0.0.$1:2379" --advertise-client-urls "https://10.0.0.$1:2379" \
    --cert-file "m$1/server.crt" --key-file "m$1/server.key" --trusted-ca-file ca.crt --client-cert-auth &>> "m$1.log" &
  members[$1]=$!
}

# start_etcd SNAPSHOT [FLAG]...: restores the snapshot with etcd's own tool, and runs etcd on it.
start_etcd() {
  go-etcdutl snapshot restore "$@" --data-dir "$1.etcd"
  go-etcd --data-dir "$1.etcd" --listen-client-urls $ETCD_URL --advertise-client-urls $ETCD_URL \
    --listen-peer-urls http://127.0.0.1:2380 &> "$1.log" &
  etcd=$!
  eventually on_etcd endpoint health
}
on_etcd() { env --unset=ETCDCTL_{CACERT,CERT,KEY} ETCDCTL_ENDPOINTS=$ETCD_URL etcdctl "$@"; }
stop() { kill -KILL "$1"; wait "$1" || true; }

# start_api_server PLANE [STORAGE_FLAG]...: without flags, it gets those of the manual.
start_api_server() {
  local storage=("${@:2}")
  (($# > 1)) || read -ra storage < <(text_block keyspaces/host-a-control-plane-1 | sed "s/cp-17/cp-$1/g" | xargs)
  kube-apiserver "${storage[@]}" --encryption-provider-config encryption.yaml \
    --bind-address 10.0.0.1 --advertise-address 10.0.0.1 --secure-port "64$1" --service-cluster-ip-range 10.96.0.0/24 \
    --tls-cert-file m1/server.crt --tls-private-key-file m1/server.key --client-ca-file ca.crt \
    --service-account-issuer check --service-account-key-file admin/tls.crt --service-account-signing-key-file admin/tls.key \
    &>> "cp-$1.log" &
  api_servers[$1]=$!
  eventually call "$1" readyz > /dev/null
  eventually call "$1" api/v1/namespaces/default > /dev/null
}

# call PLANE PATH [CURL_OPTION]...: like Kubernetes' clients, it repeats a request that gets 429 while a cache is filled.
call() {
  local response
  for _ in {1..60}; do
    response=$(curl --silent --show-error --max-time 70 --cacert ca.crt --cert admin/tls.crt --key admin/tls.key \
      --write-out '%{http_code}' "https://10.0.0.1:64$1/$2" "${@:3}") || return
    [[ $response = *429 ]] || break
    sleep 1
  done
  echo "${response%???}"
  [[ $response = *20[01] ]]
}
# create PLANE PATH YAML
create() { call "$1" "$2" --header 'Content-Type: application/yaml' --data "$3"; }
# Each plane has objects of the same names, with its own number in them.
create_configmap() { create "$1" $CONFIGMAPS "{metadata: {name: $2}, data: {plane: '$1'}}"; }
create_secret() { create "$1" $SECRETS "{metadata: {name: password}, stringData: {value: hunter$1}}"; }
has_secret() { prints "hunter$1" jq --raw-output '.data.value | @base64d' < <(call "$1" $SECRETS/password); }
# configmaps PLANE [QUERY]: prints the name and the plane of each.
configmaps() { call "$1" "$CONFIGMAPS?${2-}" | jq --raw-output '.items[] | "\(.metadata.name) \(.data.plane)"' | sort; }

# Creates objects, and expects each in a consistent list, which the API server answers from its watch cache.
write() {
  local name output
  until [ -e "stop-$1" ]; do
    name=kept-${EPOCHREALTIME/./}
    if output=$(create_configmap "$1" "$name" 2>&1); then
      echo "$name $1" >> "acknowledged-$1"
      output=$(prints "$name $1" configmaps "$1" "fieldSelector=metadata.name=$name" 2>&1) || echo "cp-$1: $output" >> failed
    else
      echo "cp-$1: $output" >> failed
    fi
    sleep 3
  done
}
start_writer() {
  rm --force "stop-$1"
  touch "acknowledged-$1"
  write "$1" &
  writers[$1]=$!
  has_written "$1"
}
stop_writer() { touch "stop-$1"; wait "${writers[$1]}"; unset "writers[$1]"; }
# has_written PLANE...: waits until each has made a whole round of calls from now on.
has_written() {
  local plane
  local -A before=()
  for plane; do before[$plane]=$(wc --lines < "acknowledged-$plane"); done
  for plane; do eventually awk -v wanted=$((before[$plane] + 2)) 'END { exit NR < wanted }' "acknowledged-$plane"; done
}
no_call_has_failed() { has_written "${!writers[@]}"; prints "" cat failed; }
# The plane has its Secret, all acknowledged objects, and none of another plane.
is_intact() {
  has_secret "$1"
  configmaps "$1" > stored
  prints "" comm -23 <(sort "acknowledged-$1") stored
  prints "$1" eval 'cut --delimiter " " --fields 2 stored | uniq'
}

# as_tenant PLANE ARGUMENT...
as_tenant() { ETCDCTL_CERT=cp-$1.crt ETCDCTL_KEY=cp-$1.key etcdctl "${@:2}"; }
# lasting_keys ETCDCTL...: prints the keys without a lease, with their values and revisions. The others may expire at any time.
lasting_keys() { "$@" get "" --prefix --write-out json | jq --exit-status '.kvs[] | select(.lease | not)'; }
revision_of() { call "$1" "$CONFIGMAPS?limit=1" | jq --raw-output .metadata.resourceVersion; }
# Runs the manual's commands for cp-17 with another number.
host() { source <(sed "s/17/$1/g" "$CHECK"/blocks/keyspaces/host-a-control-plane-[12]); }
next_page() { call "$1" "$CONFIGMAPS?limit=1&continue=$(jq --raw-output .metadata.continue "page-$1")"; }
has_expired() { [[ $(next_page "$1") = *'"reason": "Expired"'* ]]; }
diagnose() { cat failed; tail --lines 2 m?.log cp-*.log | cut --characters -300; }

for n in 1 2 3; do ip address add "10.0.0.$n/32" dev lo; done
documented install/make-certificates-1
issue admin /O=system:masters/CN=admin
cat > encryption.yaml <<END
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources: [{resources: [secrets], providers: [{aesgcm: {keys: [{name: a, secret: $(openssl rand -base64 32)}]}}]}]
END
touch failed
for n in 1 2 3; do start_member $n; done
documented install/connect-1
ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 etcdctl snapshot save empty.db
documented users/on-hosts-1
documented keyspaces/host-a-control-plane-1
documented keyspaces/host-a-control-plane-2

for plane in "${PLANES[@]}"; do
  if [ "$plane" = 18 ]; then
    say "cp-18 starts on etcd, at a higher revision and beside another customer"
    start_etcd empty.db --bump-revision 1000000 --mark-compacted
    on_etcd put /other/customer secret
    start_api_server 18 --etcd-servers $ETCD_URL
  else
    say "cp-$plane starts"
    [ "$plane" = 17 ] || host "$plane"
    start_api_server "$plane"
  fi
  create_secret "$plane"
  create_configmap "$plane" first
done
for plane in "${PLANES[@]}"; do start_writer "$plane"; done
etcdctl get /clusters/17//registry/namespaces/default --keys-only | grep registry

say "cp-17 is restored to a second, while its API server runs"
stop_writer 17
objects=$(configmaps 17)
# The objects must be older than that second, and the mistakes newer.
TIME=@$((EPOCHSECONDS + 1))
until ((EPOCHSECONDS > ${TIME#@})); do sleep 0.2; done
call 17 $CONFIGMAPS/first --request DELETE
call 17 $SECRETS/password --request DELETE
create_configmap 17 mistake
revision=$(revision_of 17)
documented keyspaces/restore-one-control-plane-1 <<< y
# This list comes from the watch cache, however old that is.
eventually prints "$objects" configmaps 17 resourceVersion=0
(($(revision_of 17) > revision))
start_writer 17
no_call_has_failed

say "cp-18 migrates from etcd, with its encrypted Secret"
stop_writer 18
create 18 api/v1/namespaces/default/events '{metadata: {name: leased}, involvedObject: {namespace: default}}'
revision=$(revision_of 18)
stop "${api_servers[18]}"
on_etcd snapshot save cp-18.db
stop "$etcd"
refuses --force documented keyspaces/migrate-a-control-plane-from-etcd-1 <<< y
eval "$(< "$CHECK/blocks/keyspaces/migrate-a-control-plane-from-etcd-1") --force" <<< y
host 18
start_api_server 18
(($(revision_of 18) >= revision))
is_intact 18
as_tenant 18 get /registry/secrets/default/password --print-value-only | grep --text --count ^k8s:enc:aesgcm:
as_tenant 18 get /registry/events/default/leased --write-out json | jq --exit-status '.kvs[0].lease'
prints "" as_tenant 18 get /other/customer
start_writer 18
no_call_has_failed

say "each plane begins a paged list"
for plane in "${PLANES[@]}"; do
  call "$plane" "$CONFIGMAPS?limit=1" > "page-$plane"
  next_page "$plane" > /dev/null
done
deadline=$((SECONDS + COMPACTION_TIMEOUT_SECONDS))

leader=$(etcdctl endpoint status --write-out json |
  jq --raw-output '.[] | select(.Status.header.member_id == .Status.leader) | .Endpoint | capture("(?<n>.):2379").n')
say "the leader m$leader is killed"
stop "${members[$leader]}"
has_written "${PLANES[@]}"
start_member "$leader"
eventually etcdctl endpoint health
has_written "${PLANES[@]}"
# As on etcd, a write that is in flight at the kill may fail.
say "$(grep --count ^cp- failed || true) calls have failed meanwhile"
mv failed failed-at-the-kill
touch failed

for plane in "${PLANES[@]}"; do
  until has_expired "$plane"; do
    ((SECONDS < deadline)) || fail "the continue token of cp-$plane has not expired"
    sleep 5
  done
  say "cp-$plane has compacted, and its continue token has expired"
  revision=$(jq --raw-output .metadata.resourceVersion "page-$plane")
  refuses compacted as_tenant "$plane" get any --rev "$revision"
  # So the tenant has compacted, and not the cluster.
  etcdctl get any --rev "$revision"
done

say "cp-19 leaves for etcd"
stop_writer 19
revision=$(revision_of 19)
stop "${api_servers[19]}"
documented keyspaces/back-up-a-control-plane-or-move-it-to-etcd-1
start_etcd cp-19.db
lasting_keys as_tenant 19 > keys
lasting_keys on_etcd | diff keys -
start_api_server 19 --etcd-servers $ETCD_URL
(($(revision_of 19) >= revision))
documented keyspaces/back-up-a-control-plane-or-move-it-to-etcd-2 <<< y
prints "" etcdctl get /clusters/19/ --prefix --keys-only
start_writer 19
no_call_has_failed

for plane in "${PLANES[@]}"; do
  stop_writer "$plane"
  is_intact "$plane"
done
say "the planes have all $(cat acknowledged-* | wc --lines) acknowledged objects"
etcdctl tenant list | grep /clusters/17/
eventually etcdctl doctor
