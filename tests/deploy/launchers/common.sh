# What the launchers' tests share. Member N runs on the host mN, in a root directory that has only the
# server, its libraries if it needs any, and what the launcher puts there.
source $CHECK/scripts/host_network.sh
id etcd || useradd --system --user-group --no-log-init etcd
pids=()

root() { echo $HOSTS/m$1/root; }

# new_hosts LAUNCHER [DNS_NAME]...: stops all members, and gives the hosts names and fresh root directories.
new_hosts() {
  local n root server libraries
  say "$1"
  stop "${!pids[@]}"
  launcher=$1
  server=$(readlink --canonicalize "$(command -v etcd)")
  libraries=$(ldd $server | grep --only-matching '/[^ ]*' || true)
  for n in 1 2 3; do
    root=$(root $n)
    [ ! -e $root ] || mv --backup=numbered --no-target-directory $root $root.earlier
    mkdir --parents $root/{dev,etc,proc,usr/local/bin}
    ln $server $root/usr/local/bin/etcd
    [ -z "$libraries" ] || cp --parents $libraries $root
    printf '%s %s\n' 127.0.0.1 localhost 10.0.0.1 ${2-m1} 10.0.0.2 ${3-m2} 10.0.0.3 ${4-m3} > $root/etc/hosts
  done
}

# launch N USER:GROUP [VARIABLE=VALUE]... COMMAND...: with no other variables.
launch() {
  local variables=() words=("${@:3}")
  while [[ $words = *=* ]]; do variables+=("$words") words=("${words[@]:1}"); done
  ip netns exec m$1 sh -ec 'mount --rbind /dev $0/dev; mount --bind /proc $0/proc; exec "$@"' $(root $1) \
    env --ignore-environment PATH=/usr/local/bin "${variables[@]}" \
    "$(command -v chroot)" --userspec $2 $(root $1) "${words[@]}" &>> $launcher-$1.log &
  pids[$1]=$!
}

# stop N...: like etcd, a member exits with 0 or dies of the signal.
stop() {
  local n
  for n; do kill ${pids[n]}; done
  for n; do
    wait ${pids[n]} || [ $? = 143 ] || fail "member $n did not stop cleanly: $(tail --lines 3 $launcher-$n.log)"
    unset 'pids[n]'
  done
}

# soon COMMAND...: like `eventually`, but it asks more often, and fails once a member has exited.
soon() {
  local n deadline=$((SECONDS + 120))
  until "$@"; do
    for n in "${!pids[@]}"; do
      kill -0 ${pids[n]} || fail "member $n has exited: $(tail --lines 3 $launcher-$n.log)"
    done
    ((SECONDS < deadline)) || fail "timed out: $*"
    sleep 0.1
  done
}

at() { nsenter --net=/run/netns/m$1 "${@:2}"; }
# client DIRECTORY: `ctl` uses that certificate from now on.
client() { export ETCDCTL_CACERT=$1/ca.crt ETCDCTL_CERT=$1/tls.crt ETCDCTL_KEY=$1/tls.key; }
ctl() { at $1 etcdctl --endpoints https://127.0.0.1:2379 "${@:2}"; }
# answers N URL [CURL_OPTION]...
answers() { prints 200 at $1 curl --silent --max-time 5 --output /dev/null --write-out '%{http_code}' "${@:2}"; }
listens() { at $1 bash -c ': < /dev/tcp/127.0.0.1/2379' 2> /dev/null; }

# put VALUE: writes through member 1.
put() { soon listens 1; soon ctl 1 put greeting "$1"; }
# has VALUE N...
has() {
  local n
  for n in "${@:2}"; do
    soon listens $n
    soon prints "$1" ctl $n get greeting --print-value-only
  done
}

members() { ctl 1 member list --write-out json | jq --raw-output ".members | $1"; }
voters() { members 'map(select(.isLearner | not).name) | sort | join(" ")'; }
# id_of PEER_URL
id_of() { ctl 1 member list | grep --fixed-strings "$1" | cut --delimiter , --fields 1; }
# initial_cluster NAME: the members, of which the one that has not started yet is NAME.
initial_cluster() { members "map((.name // \"$1\") + \"=\" + .peerURLs[0]) | join(\",\")"; }

# tls_flags PREFIX DIRECTORY: the prefix is `--` or `--peer-`.
tls_flags() {
  echo $1{client-cert-auth=true,trusted-ca-file=$2/ca.crt,cert-file=$2/tls.crt,key-file=$2/tls.key}
}

# Go's filepath.Walk with os.Chown: it follows links, and stops at the first error.
chown_walk() { find "$2" -print0 | xargs --null chown --dereference "$1"; }

# restore_alone PROGRAM SNAPSHOT DIRECTORY NAME PEER_URL [FLAG]...: for a cluster of one member.
restore_alone() {
  $1 snapshot restore $2 --data-dir $3 --name $4 --initial-cluster $4=$5 --initial-advertise-peer-urls $5 "${@:6}"
}
