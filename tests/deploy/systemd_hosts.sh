# Boots the hosts m1 to m4 with a real systemd. Each is a Debian 12, or that of DEBIAN_RELEASE, with Debian's etcd, which is not enabled.
# The release `fresh`, which only `dist-check` provides, has no etcd and no user for it.
# $HOSTS/HOST is root's home there, and $ROOTS/HOST has all its files. They share /run/archive with this machine.
source $CHECK/scripts/node/mount_cgroups.sh
source $CHECK/scripts/host_network.sh
ROOTS=$PWD/roots
DEBIAN=$CHECK/debian-${DEBIAN_RELEASE:-12}
ETCD_OWNER=$(awk -F : '$1 == "etcd" {print $3 ":" $4}' $DEBIAN/etc/passwd)
mkdir archive /run/archive
chown ${ETCD_OWNER:-root} archive
mount --bind archive /run/archive
declare -A INIT=()

# make_root HOST: what is mounted there before `boot` is part of the host.
make_root() {
  local root=$ROOTS/$1
  mkdir --parents $root{,.upper,.work}
  mount --types overlay overlay $root --options lowerdir=$DEBIAN,upperdir=$root.upper,workdir=$root.work
  rm --force $root/etc/systemd/system/multi-user.target.wants/etcd.service
  echo $1 > $root/etc/hostname
  echo "127.0.0.1 localhost $1" > $root/etc/hosts
  : > $root/etc/resolv.conf
  ln $CHECK/etcd-rust_0.deb $HOSTS/$1
}

boot() {
  local group=/sys/fs/cgroup/systemd/$1
  [ -d ${group%/*} ] || group=/sys/fs/cgroup/$1
  mkdir $group
  (
    echo $BASHPID > $group/cgroup.procs
    exec systemd-nspawn --quiet --boot --keep-unit --register no --console passive --link-journal no --resolv-conf off \
      --timezone off --machine $1 --directory $ROOTS/$1 --network-namespace-path /run/netns/$1 --bind $HOSTS/$1:/root --bind /run/archive
  ) &> $1.boot.log &
  eventually has_booted $1 $!
}
has_booted() {
  local child
  kill -0 $2 || fail "$1 did not boot: $(cat $1.boot.log)"
  for child in $(< /proc/$2/task/$2/children); do
    if grep --quiet --line-regexp systemd /proc/$child/comm; then INIT[$1]=$child; fi
  done
  [ -v "INIT[$1]" ] && [[ $(on $1 systemctl is-system-running --wait) =~ running|degraded ]]
}

# on HOST COMMAND...: as root. The command may be `documented BLOCK`.
on() {
  if [ "$2" = documented ]; then
    say "$1: $3"
    echo "$3" >> $CHECK/covered
    set -- $1 bash -euo pipefail -c "$(< $CHECK/blocks/$3)"
  fi
  nsenter --target ${INIT[$1]} --all --root env --ignore-environment --chdir /root PATH=/usr/local/bin:/usr/sbin:/usr/bin \
    HOME=/root NAME=$1 IP=10.0.0.${1#m} SNAPSHOT="${SNAPSHOT-}" SOURCE="${SOURCE-}" TIME="${TIME-}" "${@:2}"
}

# printed_after WORDS: the command that was last printed below a line with these words. apt ends lines as a terminal does.
printed_after() { grep --text --after-context 1 -- "$1" $COMMANDS_LOG | tail --lines 1 | tr --delete '\r' | grep '^  '; }
# paste_on HOST LINE
paste_on() { say "$1: ${2:?}"; on $1 bash -euc "$2"; }

# unpack HOST PROGRAM...: puts these programs of the package first in the host's PATH.
unpack() {
  local programs=("${@:2}")
  dpkg-deb --fsys-tarfile $CHECK/etcd-rust_0.deb |
    tar --extract --directory $ROOTS/$1/usr/local/bin --strip-components 3 "${programs[@]/#/./usr/bin/}"
}

journal() { on $1 journalctl --unit etcd --output cat; }
is_stopped() { [[ $(on $1 systemctl is-active etcd) =~ inactive|failed ]]; }
# Kills the member, and keeps systemd from restarting it.
crash() { on $1 sh -c 'systemctl kill --signal KILL etcd; systemctl stop etcd'; }

# new_disk HOST PATH: mounts an empty file system.
new_disk() {
  mkdir --parents $ROOTS/$1$2
  mount --types tmpfs --options mode=700 tmpfs $ROOTS/$1$2
  mkdir --mode 700 $ROOTS/$1$2/lost+found
  chown $ETCD_OWNER $ROOTS/$1$2
}

diagnose() { for host in "${!INIT[@]}"; do echo "$host:"; journal $host | tail --lines 5; done; }
