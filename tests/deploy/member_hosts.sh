# The hosts m1 to m4 of the manual, with the package. $HOSTS/HOST/etc leads to /etc/etcd, and $HOSTS/HOST/data to the
# data directory. LAYOUTS can name a function below for each host.
source $CHECK/scripts/systemd_hosts.sh
DATA=/var/lib/etcd/default
declare -A SETTINGS=() WAL_DIRS=() PLACES=()

# Each of these prepares a host before it boots, and sets `data` to the real data directory.
default() { :; }
own_disk() { new_disk $1 $DATA; }
own_member_disk() {
  new_disk $1 $DATA/member
  chown $ETCD_OWNER $ROOTS/$1$DATA
}
link_and_wal_disk() {
  data=/srv/etcd
  new_disk $1 $data
  ln --symbolic $data $ROOTS/$1$DATA
  new_disk $1 /wal
  SETTINGS[$1]=ETCD_WAL_DIR=/wal WAL_DIRS[$1]=$ROOTS/$1/wal
}
elsewhere() {
  data=/data/etcd
  mkdir --parents --mode 700 $ROOTS/$1$data
  chown $ETCD_OWNER $ROOTS/$1$data
  SETTINGS[$1]=ETCD_DATA_DIR=$data
}

# use_layout HOST: adds its settings, and leaves the file with the line ends of Windows, and without the last one.
use_layout() {
  [ -v "SETTINGS[$1]" ] || return 0
  sed --in-place 's/$/\r/' $HOSTS/$1/etc/etcd.conf
  printf %s "${SETTINGS[$1]}" >> $HOSTS/$1/etc/etcd.conf
}

# has_layout HOST: its disks and links are in place, and its data belong to the member's user.
has_layout() {
  prints "${PLACES[$1]}" places $1
  prints "" find $HOSTS/$1/data/ ${WAL_DIRS[$1]-} ! -uid ${ETCD_OWNER%:*} ! -name lost+found
  [ ! -v "WAL_DIRS[$1]" ] || { ls ${WAL_DIRS[$1]}/*.segment && [ ! -e $HOSTS/$1/data/member/log ]; }
}
places() { on $1 sh -c "readlink $DATA; grep --only-matching -E ' /(var/lib/etcd|srv|wal)[^ ]*' /proc/mounts" || true; }

# Kills the member of this host, and empties its disks.
lose() {
  crash $1
  find $HOSTS/$1/data/ ${WAL_DIRS[$1]-} -mindepth 1 ! -name lost+found -delete
}

for n in 1 2 3 4; do
  data=$DATA
  make_root m$n
  ${LAYOUTS[n - 1]-default} m$n
  ln --symbolic $ROOTS/m$n/etc/etcd $HOSTS/m$n/etc
  ln --symbolic $ROOTS/m$n$data $HOSTS/m$n/data
  boot m$n
  on m$n documented install/install-the-package-1 <<< y
  paste_on m$n "$(printed_after 'For a new member')"
  PLACES[m$n]=$(places m$n)
done
