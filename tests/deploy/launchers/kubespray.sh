# Kubespray's default: a systemd unit of Type=notify runs the program as root, with variables only.
new_hosts kubespray
data=/var/lib/etcd pki=/etc/ssl/etcd/ssl
issue kubespray-admin /CN=etcd-admin-m1
client kubespray-admin
for n in 1 2; do issue $(root $n)$pki /CN=etcd-member-m$n IP:10.0.0.$n,IP:127.0.0.1; done

# Like the archive of `dist`, this one unpacks to a directory with the programs' two versions in its name.
archive=etcd-v$(etcd --version | awk '/ Version: / {print $3}' | paste --serial --delimiters -)-linux-$(dpkg --print-architecture)
mkdir $archive
ln --symbolic $(command -v etcd etcdctl etcdutl) $archive
tar --create --file $archive.tar $archive
source $CHECK/scripts/launchers/kubespray_download.sh
kubespray_installs $archive.tar

# service N STATE CLUSTER: returns when the member has notified systemd.
service() {
  local socket=$(root $1)/notify
  rm --force $socket{,.ready}
  perl -MIO::Socket::UNIX -e 'my $socket = IO::Socket::UNIX->new(Type => SOCK_DGRAM, Local => $ARGV[0]) or die $!;
    $socket->recv($_, 4096) until /^READY=1$/m; open my $file, ">", "$ARGV[0].ready"' $socket &
  soon test -S $socket
  # The template still has variables that etcd 3.7 does not know.
  launch $1 0:0 NOTIFY_SOCKET=/notify ETCD_NAME=etcd$1 ETCD_DATA_DIR=$data \
    ETCD_INITIAL_CLUSTER{_STATE=$2,=$3,_TOKEN=k8s_etcd} \
    ETCD_{LISTEN,INITIAL_ADVERTISE}_PEER_URLS=https://10.0.0.$1:2380 \
    ETCD_ADVERTISE_CLIENT_URLS=https://10.0.0.$1:2379 \
    ETCD_LISTEN_CLIENT_URLS=https://10.0.0.$1:2379,https://127.0.0.1:2379 \
    ETCD_{METRICS=basic,ELECTION_TIMEOUT=5000,HEARTBEAT_INTERVAL=250,AUTO_COMPACTION_RETENTION=8} \
    ETCD_{SNAPSHOT_COUNT=100000,QUOTA_BACKEND_BYTES=2147483648,MAX_REQUEST_BYTES=1572864} \
    ETCD_{LOG_LEVEL=info,MAX_SNAPSHOTS=5,MAX_WALS=5} \
    ETCD_{PROXY=off,ENABLE_V2=true,EXPERIMENTAL_INITIAL_CORRUPT_CHECK=True} \
    ETCD_{,PEER_}{TRUSTED_CA_FILE=$pki/ca.crt,CERT_FILE=$pki/tls.crt,KEY_FILE=$pki/tls.key} \
    ETCD_CLIENT_CERT_AUTH=true ETCD_PEER_CLIENT_CERT_AUTH=True \
    ETCDCTL_{ENDPOINTS=https://127.0.0.1:2379,CACERT=$pki/ca.crt} /usr/local/bin/etcd
  soon test -e $socket.ready
  soon answers $1 https://10.0.0.$1:2379/health --insecure --cert $(root $1)$pki/tls.crt --key $(root $1)$pki/tls.key
}
playbook_ctl() { ETCDCTL_API=3 ETCDCTL_ENDPOINTS=https://10.0.0.1:2379 etcdctl "$@"; }

one=etcd1=https://10.0.0.1:2380
two=$one,etcd2=https://10.0.0.2:2380
service 1 new $one
put saved
add() { playbook_ctl member add etcd2 --peer-urls=https://10.0.0.2:2380; }
soon add
service 2 existing $two
playbook_ctl member list | grep --word-regexp 10.0.0.2
has saved 2
# A repeated run takes this text for success.
is_added() { [[ $(add 2>&1 > /dev/null) = *"Peer URLs already exists"* ]]; }
soon is_added

say "kubespray: backup and restart"
playbook_ctl snapshot save kubespray.db
put later
for n in 1 2; do
  stop $n
  service $n existing $two
done
has later 1 2

say "kubespray: recover a lost quorum"
stop 1 2
rm --recursive $(root 1)$data
# etcd's etcdctl lost this command in 3.6. This project's passes it to etcdutl.
restore_alone playbook_ctl kubespray.db $(root 1)$data etcd1 https://10.0.0.1:2380 --initial-cluster-token k8s_etcd
chown --recursive etcd:etcd $(root 1)$data
service 1 existing $one
has saved 1
prints etcd1 voters
