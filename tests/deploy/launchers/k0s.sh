# k0s runs the program as the user etcd, and gives that user the whole data directory at each start.
new_hosts k0s
data=/var/lib/k0s/etcd pki=/var/lib/k0s/pki/etcd user=$(id --user etcd):0
suites=$(echo TLS_ECDHE_{ECDSA,RSA}_WITH_{AES_128_GCM_SHA256,AES_256_GCM_SHA384,CHACHA20_POLY1305_SHA256})
issue k0s-client /CN=apiserver-etcd-client
client k0s-client
openssl genrsa -traditional -out jwt.key 2048
openssl rsa -in jwt.key -pubout -out jwt.pub
for n in 1 2; do
  issue $(root $n)$pki/server /CN=etcd-server IP:127.0.0.1,DNS:localhost
  issue $(root $n)$pki/peer /CN=10.0.0.$n IP:10.0.0.$n
  cp jwt.{key,pub} $(root $n)$pki
done

# controller N [token]: with a token it joins, unless member/snap/db exists and is no directory.
controller() {
  local db=$(root $1)$data/member/snap/db first=()
  install --directory --mode 0700 $(root $1)$data
  chown_walk $user $(root $1)$data
  chown_walk $user $(root $1)$pki
  if [[ ${2-} && ! -f $db ]]; then
    soon ctl 1 member add m$1 --peer-urls https://10.0.0.$1:2380
    first=(--initial-cluster-state=existing
      --initial-cluster=m1=https://10.0.0.1:2380,m$1=https://10.0.0.$1:2380)
  fi
  launch $1 $user etcd --name=m$1 --data-dir=$data "${first[@]}" \
    --{listen,advertise}-client-urls=https://127.0.0.1:2379 \
    --{listen,initial-advertise}-peer-urls=https://10.0.0.$1:2380 \
    $(tls_flags -- $pki/server) $(tls_flags --peer- $pki/peer) \
    --tls-min-version=TLS1.2 --cipher-suites=${suites// /,} --log-level=info --enable-pprof=false \
    --auth-token=jwt,pub-key=$pki/jwt.pub,priv-key=$pki/jwt.key,sign-method=RS512,ttl=10m
}

controller 1
put saved
controller 2 token
has saved 2
prints "m1 m2" voters
ctl 1 snapshot save k0s.db
put later

say "k0s: restart"
stop 1 2
controller 1
# With its token this controller would join again, so the manual says to remove that.
[ -f $(root 2)$data/member/snap ]
controller 2
has later 1 2

say "k0s: restore"
stop 1 2
rm --recursive $(root 1)$data $(root 2)$data
restore_alone go-etcdutl k0s.db $(root 1)$data m1 https://10.0.0.1:2380
controller 1
has saved 1
stop 1
controller 1
has saved 1
controller 2 token
has saved 2
