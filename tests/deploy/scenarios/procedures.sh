# The life of the manual's cluster, with TLS and users: it is installed, backed up, damaged and recovered.
source $CHECK/scripts/member_hosts.sh
export ETCDCTL_DIAL_TIMEOUT=60s
# A busy machine exceeds the default timeout. etcdctl refuses a flag beside its variable.
etcdctl() {
  if [[ $* = *--command-timeout* ]]; then command etcdctl "$@"; else command etcdctl --command-timeout 60s "$@"; fi
}

# Points etcdctl at these members.
use() { ETCDCTL_ENDPOINTS=$(printf 'https://10.0.0.%s:2379\n' "${@#m}" | paste --serial --delimiters ,); }
voters() { etcdctl member list | awk -F ', ' '$6 == "false" {print $3}' | sort | xargs; }
values() { etcdctl get key/ --prefix --print-value-only | xargs; }

# intact MEMBER...: these are the voters, and each has the keys of this and all earlier calls.
keys=()
intact() {
  local member
  use "$@"
  keys+=($((100 + ${#keys[@]})))
  eventually etcdctl put "key/${keys[-1]}" "${keys[-1]}"
  for member; do
    use $member
    eventually prints "$*" voters
    eventually prints "${keys[*]}" values
  done
  use "$@"
}

configure() {
  cp --recursive $1 $HOSTS/$1
  on $1 documented install/configure-each-host-1
  # No election may interrupt a command on a busy machine.
  echo ETCD_ELECTION_TIMEOUT=3000 >> $HOSTS/$1/etc/etcd.conf
}

add() {
  local NAME=$1 IP=10.0.0.${1#m}
  documented operate/add-a-member-1
  cp join.env $HOSTS/$1
  on $1 documented operate/add-a-member-2
  documented operate/add-a-member-3
}

documented install/make-certificates-1
for host in m1 m2 m3; do configure $host; done
for host in m1 m2 m3; do on $host documented install/start-1; done
documented install/connect-1
documented security/add-a-user-1
documented security/add-a-user-2
as_app() { ETCDCTL_CERT=app.crt ETCDCTL_KEY=app.key etcdctl "$@"; }
intact m1 m2 m3
documented monitor/monitor-1
documented troubleshoot/troubleshoot-1

documented backup/back-up-1
etcdctl put key/later "than the backup"
lose m3
for host in m1 m2 m3; do on $host documented backup/restore-1; done
for host in m1 m2 m3; do
  cp backup.db $HOSTS/$host
  on $host documented backup/restore-2
done
intact m1 m2 m3
refuses compacted etcdctl get key/100 --rev 1000000000

export URL TIME TARGET
if [ -e $CHECK/bin/weed ]; then
  say "the archive is on an S3 server"
  URL=s3://bucket/prod
  source $CHECK/scripts/s3.sh
  (mkdir s3-server && cd s3-server && start_s3 10.0.0.254)
  for host in m1 m2 m3; do
    cp s3-server/ca.crt $HOSTS/$host/etc/s3-ca.crt
    install --mode 0600 <(cat s3-server/s3.env; echo AWS_CA_BUNDLE=/etc/etcd/s3-ca.crt) $HOSTS/$host/etc/backup.env
  done
  # Nothing is exported, so that the hosts have only their file.
  etcdutl() { env $(< s3-server/s3.env) AWS_CA_BUNDLE=s3-server/ca.crt etcdutl "$@"; }
else
  URL=file:///run/archive
  install --directory --owner etcd /run/archive
fi
restores() { etcdutl backup restore $URL --backup-key-file backup.key --dry-run --to-revision "$1"; }
put_revision() { etcdctl put "$@" --write-out fields | awk '/Revision/ {print $3}'; }
documented continuous-backup/turn-it-on-1
for host in m1 m2 m3; do
  cp backup.key $HOSTS/$host
  on $host documented continuous-backup/turn-it-on-2
done
eventually documented continuous-backup/check-it-1
intact m1 m2 m3
TIME=$(date '+%F %T.%6N')
eventually restores "$(put_revision key/later "than that time")"
(
  mkdir from-outside
  URL=file://$PWD/from-outside
  etcdutl() { command etcdutl "$@" & }
  documented continuous-backup/for-etcd-itself-1
  eventually command etcdutl backup verify $URL --backup-key-file backup.key
  kill $!
)
for host in m1 m2 m3; do lose $host; done
TARGET=$(documented continuous-backup/restore-1 2>&1 | sed -n 's/.* --timeline=/--timeline=/p')
for host in m1 m2 m3; do on $host documented continuous-backup/restore-2; done
intact m1 m2 m3

lose m2
on m2 documented operate/lost-data-1
intact m1 m2 m3

lose m1
lose m3
for host in m1 m3; do on $host documented operate/a-lost-quorum-1; done
on m2 documented operate/a-lost-quorum-2
intact m2
add m1
add m3
say "the survivor restarts without forcing another cluster"
on m2 systemctl restart etcd
intact m1 m2 m3

lose m3
eventually etcdctl get any
NAME=m3 documented operate/remove-a-member-1
member_certificates m4 10.0.0.4
configure m4
add m4
intact m1 m2 m4

say "a live member is replaced through a follower"
use m1
[ "$(etcdctl endpoint status -w fields | awk '/"(MemberID|Leader)"/ {print $3}' | uniq | wc --lines)" = 2 ] || use m2
rm join.env
OLD=m4 NAME=m3 IP=10.0.0.3 documented operate/replace-a-member-1 &
replacing=$!
eventually grep --quiet STATE join.env
cp join.env $HOSTS/m3
on m3 documented operate/add-a-member-2
wait $replacing
intact m1 m2 m3

documented operate/free-space-1
intact m1 m2 m3
prints hello as_app get /app/greeting --print-value-only
refuses "permission denied" as_app get key/100
