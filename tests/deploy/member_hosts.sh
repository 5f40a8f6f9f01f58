# The hosts m1 to m4 of the manual, at 10.0.0.1 to 10.0.0.4, as the package leaves them. Each has its own
# network namespace, home, /etc/etcd and /var/lib/etcd. The scenario's own shell is "your machine".
HOSTS=$PWD/hosts
id etcd || useradd --system --user-group --no-log-init etcd
mkdir --parents /etc/etcd /var/lib/etcd
ip link add hosts address 02:00:00:00:00:01 type bridge
ip address add 10.0.0.254/24 dev hosts
ip link set hosts up
for n in 1 2 3 4; do
  mkdir --parents $HOSTS/m$n/etc
  install --directory --owner etcd --mode 0700 $HOSTS/m$n/data
  ip netns add m$n
  ip link add m$n master hosts up type veth peer eth0 netns m$n
  ip -n m$n address add 10.0.0.$n/24 dev eth0
  for device in lo eth0; do ip -n m$n link set $device up; done
done

# on HOST COMMAND...
on() {
  HOST=$HOSTS/$1 NAME=$1 IP=10.0.0.${1#m} ip netns exec "$1" bash -euo pipefail -c "
    $(declare -p CHECK; declare -f say fail documented eventually systemctl is_stopped is_ready)
    SECONDS=$SECONDS"'
    cd $HOST
    mount --bind etc /etc/etcd
    mount --bind data /var/lib/etcd
    "$@"' on "${@:2}"
}

# The member holds a lock while it runs.
is_stopped() { flock --nonblock $HOST/lock true; }
is_ready() {
  ! is_stopped || fail "$NAME has exited: $(tail --lines 3 $HOST/log)"
  grep --quiet "ready to serve client requests" $HOST/log
}

# Stands for systemd on a host. It does not restart a member that fails.
systemctl() {
  case "$*" in
    "enable --now --no-block etcd")
      is_stopped || return 0
      [ ! -e $HOST/log ] || mv --backup=numbered $HOST/log $HOST/earlier.log
      {
        flock 4
        env --ignore-environment $(grep -hsE '^(ETCD|AWS)_' /etc/etcd/{etcd.conf,backup.env} | xargs) \
          setpriv --reuid etcd --regid etcd --clear-groups "$(command -v etcd-server)" &
      } 4> $HOST/lock &> $HOST/log
      echo $! > $HOST/pid ;;
    "start etcd" | "enable --now etcd") systemctl enable --now --no-block etcd && eventually is_ready ;;
    "stop etcd" | "disable --now etcd") is_stopped || kill "$(< $HOST/pid)" || true; flock $HOST/lock true ;;
    "is-active etcd") if is_stopped; then echo inactive; else echo active; fi ;;
    "restart etcd") systemctl stop etcd && systemctl start etcd ;;
    *) fail "systemctl $* has no stand-in" ;;
  esac
}

# Kills the member of this host, and empties its disk.
lose() {
  kill -KILL "$(< $HOSTS/$1/pid)"
  flock $HOSTS/$1/lock rm --recursive $HOSTS/$1/data/default
}
