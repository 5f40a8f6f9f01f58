# The life of the manual's cluster, with TLS and users: it is installed, backed up, damaged and recovered.
# Each host has another layout.
LAYOUTS=(default own_disk link_and_wal_disk elsewhere)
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
  use_layout $1
}

# again HOST BLOCK: pasted a second time, the block leaves the running member and its directories alone.
again() {
  local before=$(condition $1)
  on $1 documented $2 || true
  prints "$before" condition $1 || fail "$2 is not safe to paste twice"
}
condition() { on $1 systemctl show etcd --property MainPID; cat $HOSTS/$1/etc/etcd.conf; ls --inode $HOSTS/$1/data/; }

# restore_others HOST HOST: pastes the line that the first host has printed. The last host comes when the others serve.
restore_others() {
  local line
  line=$(printed_after '^On .*, run:')
  paste_on $1 "$line"
  ETCDCTL_ENDPOINTS=https://10.0.0.${1#m}:2379 eventually etcdctl get any
  paste_on $2 "$line"
}

# logs HOST PAGE/HEADING-N: the member has logged that text.
logs() { journal $1 > $1.log; shows $2 $1.log 3>&1; }

# pasted BLOCK: runs it as a terminal does, which goes on after an error.
pasted() { setsid --wait bash --norc -i < $CHECK/blocks/$1 || true; }

add() {
  local NAME=$1 IP=10.0.0.${1#m}
  documented runbook-lost-quorum/on-hosts-6
  # A second paste ends.
  documented runbook-lost-quorum/on-hosts-6
  on $1 documented runbook-lost-quorum/on-hosts-7
  again $1 runbook-lost-quorum/on-hosts-7
  checked runbook-lost-quorum/on-hosts-8 3
}

# A busy machine can cause findings, and doctor would wait out the long timeouts for each dead member.
doctor_shows() { env --unset ETCDCTL_DIAL_TIMEOUT etcdctl doctor &> doctor.log || true; cat doctor.log; shows "$1" doctor.log; }

# damage HOST FILE TEXT: overwrites the start of this text in a file below `member`.
damage() {
  local file=$(echo $HOSTS/$1/data/member/$2) offset
  offset=$(grep --text --byte-offset --only-matching "$3" $file | tail --lines 1)
  printf damaged | dd of=$file bs=1 seek=${offset%:*} conv=notrunc
}

documented install/make-certificates-1
say "a host without an address gets no settings"
cp --recursive m1 $HOSTS/m1/m1
cp $HOSTS/m1/etc/etcd.conf installed.conf
on m1 env --unset IP setsid --wait bash --norc -i < $CHECK/blocks/install/configure-each-host-1 || true
cmp installed.conf $HOSTS/m1/etc/etcd.conf
rm --recursive $HOSTS/m1/m1
for host in m1 m2 m3; do configure $host; done
for host in m1 m2 m3; do on $host documented install/start-the-members-1; done
documented install/connect-1
again m1 install/configure-each-host-1
again m1 install/start-the-members-1
say "a client without root's certificate does not lock itself out"
ETCDCTL_CERT=m1/server.crt ETCDCTL_KEY=m1/server.key pasted users/on-hosts-1
prints "" etcdctl user list
checked users/on-hosts-1
checked users/on-hosts-2
pasted users/on-hosts-1
documented tenants/on-hosts-1
checked tenants/on-hosts-2 1
prints "Nothing to change" etcdctl tenant apply tenants.yaml
sign ca billing billing
as_billing() { ETCDCTL_CERT=billing.crt ETCDCTL_KEY=billing.key etcdctl "$@"; }
as_billing put /billing/invoice one
refuses "permission denied" as_billing put /shared/config two
as_billing tenant list | grep "max-keys 100000" > /dev/null
as_billing del /billing/invoice
documented tenants/check-the-limits-1
checked tenants/delete-a-team-1 <<< y
refuses "user name not found" etcdctl user get billing
# The later steps back up and restore a cluster that has a tenant.
documented tenants/on-hosts-2
as_app() { ETCDCTL_CERT=app.crt ETCDCTL_KEY=app.key etcdctl "$@"; }
intact m1 m2 m3
checked observability/probes-1
documented troubleshoot/troubleshoot-1
eventually documented monitor/check-the-cluster-s-health-1
shows monitor/check-the-cluster-s-health-1

documented upgrade/on-hosts-1
on m1 documented upgrade/on-hosts-3
shows upgrade/on-hosts-1

for key in cache db; do eventually etcdctl put /config/$key "value of $key"; done
DELETED=$(etcdctl del --prefix /config/ --write-out fields | awk '/Revision/ {print $3}')
checked runbook-deleted-keys/a-deleted-prefix-1
checked runbook-deleted-keys/a-deleted-prefix-2 <<< y
prints "value of db" etcdctl get /config/db --print-value-only

cp ca.crt root.crt root.key $HOSTS/m4
on m4 documented backup/schedule-snapshots-1
eventually on m4 documented backup/schedule-snapshots-2
on m4 systemctl disable --now etcd-snapshot.timer

checked backup/save-a-snapshot-1
etcdctl put key/later "than the backup"
lose m3
eventually doctor_shows doctor/etcdctl-doctor-1
for host in m1 m2 m3; do on $host documented restore/on-hosts-1; done
for host in m1 m2 m3; do cp $SNAPSHOT $HOSTS/$host/backup.db; done
on m1 documented restore/on-hosts-2
shows restore/on-hosts-1
restore_others m2 m3
again m1 restore/on-hosts-2
documented restore/on-hosts-4
intact m1 m2 m3
refuses compacted etcdctl get key/100 --rev 1000000000

export URL TIME
if [ -e $CHECK/bin/weed ]; then
  say "the archive is on an S3 server"
  URL=s3://bucket/prod
  source $CHECK/scripts/s3.sh
  (mkdir s3-server && cd s3-server && start_s3 10.0.0.254)
  for host in m1 m2 m3; do cp s3-server/ca.crt $HOSTS/$host/etc/s3-ca.crt; done
  { cat s3-server/s3.env; echo AWS_CA_BUNDLE=/etc/etcd/s3-ca.crt; } > backup.env
  # Nothing is exported, so that the hosts have only their file.
  etcdutl() { env $(< s3-server/s3.env) AWS_CA_BUNDLE=s3-server/ca.crt etcdutl "$@"; }
else
  URL=file:///run/archive
fi
# As an editor on Windows saves it.
printf 'ETCD_BACKUP_URL=%s\r\nETCD_BACKUP_KEY_FILE=/etc/etcd/backup.key' $URL >> backup.env
restores() { etcdutl backup restore $URL --backup-key-file backup.key --dry-run --to-revision "$1"; }
put_revision() { etcdctl put "$@" --write-out fields | awk '/Revision/ {print $3}'; }
documented backup/before-you-start-1
key=$(< backup.key)
documented backup/before-you-start-1
prints "$key" cat backup.key
for host in m1 m2 m3; do
  cp backup.{key,env} $HOSTS/$host
  on $host documented backup/on-hosts-1
done
eventually documented backup/check-the-backup-1
shows backup/check-the-backup-1
on m1 documented backup/on-hosts-2
on m1 systemctl start etcd-backup-verify.service
documented test-restore/on-a-spare-host-1
skipped test-restore/on-a-spare-host-2 "it needs a password here; the test copies::rehearsal runs it"
documented test-restore/on-a-spare-host-3
intact m1 m2 m3
TIME=$(date '+%F %T.%6N')
eventually restores "$(put_revision key/later "than that time")"
(
  mkdir from-outside
  URL=file://$PWD/from-outside
  etcdutl() { command etcdutl "$@" & }
  documented continuous-backup/backing-up-etcd-1
  eventually command etcdutl backup verify $URL --backup-key-file backup.key
  kill $!
)
for host in m1 m2 m3; do lose $host; done
etcdutl backup restore "$URL" --backup-key-file backup.key --dry-run
paste_on m1 "$(printed_after 'run on one host')"
on m1 documented restore/on-hosts-3
restore_others m2 m3
again m1 restore/on-hosts-3
intact m1 m2 m3

lose m2
on m2 documented runbook-lost-member/rejoin-the-cluster-1
again m2 runbook-lost-member/rejoin-the-cluster-1
intact m1 m2 m3
eventually logs m2 runbook-lost-member/rejoin-the-cluster-1

lose m1
lose m3
eventually doctor_shows runbook-lost-quorum/the-quorum-is-lost-1
eventually logs m2 troubleshoot/no-leader-1
for host in m1 m2 m3; do on $host documented runbook-lost-quorum/on-hosts-1; done
SNAPSHOT= on m2 documented runbook-lost-quorum/on-hosts-2
shows runbook-lost-quorum/choose-a-copy-1
say "the settings of the backup start no stopped member"
on m1 documented backup/on-hosts-1
is_stopped m1
on m2 documented runbook-lost-quorum/on-hosts-3
IP=10.0.0.2 checked runbook-lost-quorum/on-hosts-5 2
intact m2
add m1
add m3
again m2 runbook-lost-quorum/on-hosts-3
say "the survivor restarts without forcing another cluster"
on m2 systemctl restart etcd
intact m1 m2 m3

say "all members are restored from a survivor's data"
for host in m1 m2; do lose $host; done
on m3 documented restore/on-hosts-1
paste_on m3 "$(sed "s|backup.db|$DATA|" $CHECK/blocks/restore/on-hosts-2)"
for host in m1 m2; do cp $HOSTS/m3/restore-*.db $HOSTS/$host; done
restore_others m1 m2
intact m1 m2 m3

lose m3
eventually etcdctl get any
NAME=m3 checked members/remove-a-member-1
member_certificates m4 10.0.0.4
configure m4
add m4
intact m1 m2 m4

say "a live member is replaced through a follower"
use m1
[ "$(etcdctl endpoint status -w fields | awk '/"(MemberID|Leader)"/ {print $3}' | uniq | wc --lines)" = 2 ] || use m2
OLD=m4 NAME=m3 IP=10.0.0.3 documented replace-member/on-hosts-3 &> replace.log &
replacing=$!
eventually grep --quiet "Waiting for the new member" replace.log
on m3 documented runbook-lost-quorum/on-hosts-7
wait $replacing
cat replace.log
shows replace-member/on-hosts-1 replace.log
intact m1 m2 m3

documented runbook-no-space/the-quota-is-reached-1
intact m1 m2 m3
prints hello as_app get /app/greeting --print-value-only
refuses "permission denied" as_app get key/100

say "a lone member"
for host in m1 m2 m3 m4; do on $host systemctl stop etcd; done
lose m4
printf '\n%s' ETCD_INITIAL_CLUSTER=m4=https://10.0.0.4:2380 \
  ETCD_QUOTA_BACKEND_BYTES=100000 >> $HOSTS/m4/etc/etcd.conf
on m4 systemctl start etcd
use m4
KEY=/config/db VALUE="the value to damage"
etcdctl put $KEY "$VALUE"
on m4 systemctl stop etcd
damage m4 "state/*/revisions-0*" "$VALUE"
on m4 systemctl start etcd
etcdctl get $KEY &> damaged.log || true
shows runbook-damaged-data/a-damaged-value-1 damaged.log
documented runbook-damaged-data/a-damaged-value-1
VALUE="not put, since the key is readable" documented runbook-damaged-data/a-damaged-value-1
eventually documented runbook-damaged-data/a-damaged-value-2
shows runbook-damaged-data/a-damaged-value-2

etcdctl put later "than the damaged entry"
on m4 systemctl stop etcd
damage m4 "log/*.segment" "$VALUE"
on m4 systemctl enable --now --no-block etcd
eventually logs m4 runbook-damaged-data/a-single-member-does-not-start-1
on m4 documented runbook-damaged-data/a-single-member-does-not-start-1 && fail "verify has found no damage"
shows runbook-damaged-data/a-single-member-does-not-start-2
on m4 documented runbook-damaged-data/a-single-member-does-not-start-2
shows runbook-damaged-data/a-single-member-does-not-start-3
on m4 documented runbook-damaged-data/a-single-member-does-not-start-3
again m4 runbook-damaged-data/a-single-member-does-not-start-3
prints "$VALUE" etcdctl get $KEY --print-value-only

fill() { etcdctl put large "$(printf %20000s)"; }
while fill; do :; done
refuses "database space exceeded" fill
checked runbook-no-space/the-quota-is-reached-1
fill
for host in m1 m2 m3 m4; do has_layout $host; done
