# Talos runs the image's /usr/local/bin/etcd as user 60. An empty data directory means a new member.
new_hosts talos
data=/var/lib/etcd pki=/system/secrets/etcd
issue talos-admin /CN=talos
client talos-admin
for n in 1 2; do
  issue $(root $n)$pki /CN=m$n IP:10.0.0.$n,IP:127.0.0.1
  chown_walk 60:60 $(root $n)$pki
done

# boot N [bootstrap]
boot() {
  local peer=https://10.0.0.$1:2380 first=() learner=
  install --directory --mode 0700 $(root $1)$data
  chown_walk 60:60 $(root $1)$data
  if [ -z "$(ls --almost-all $(root $1)$data)" ]; then
    if [ "${2-}" ]; then
      first=(--initial-cluster-state=new --initial-cluster=m$1=$peer)
    else
      soon ctl 1 member add m$1 --learner --peer-urls $peer
      learner=$(id_of $peer)
      first=(--initial-cluster-state=existing --initial-cluster=$(initial_cluster m$1))
    fi
  fi
  launch $1 60:60 /usr/local/bin/etcd --name=m$1 --data-dir=$data "${first[@]}" \
    --listen-peer-urls='https://[::]:2380' --listen-client-urls='https://[::]:2379' \
    --listen-client-http-urls='https://[::]:2383' \
    --initial-advertise-peer-urls=$peer --advertise-client-urls=https://10.0.0.$1:2379 \
    --{,peer-}auto-tls=false $(tls_flags -- $pki) $(tls_flags --peer- $pki) --tls-min-version=TLS1.3 \
    --feature-gates={InitialCorruptCheck,CompactHashCheck}=true --watch-progress-notify-interval=5s
  [ -z "$learner" ] || soon ctl 1 member promote $learner
}

boot 1 bootstrap
put saved
boot 2
has saved 2
prints "m1 m2" voters
ctl 2 snapshot save talos.db
put later

say "talos: reboot"
stop 1 2
boot 1
boot 2
has later 1 2

say "talos: the nodes boot this image on the data of an etcd"
stop 1 2
for n in 1 2; do etcdutl export --data-dir $(root 1)$data --member m$n --to talos-etcd-$n --target-version 3.7; done
for n in 1 2; do
  rm --recursive $(root $n)$data
  mv talos-etcd-$n $(root $n)$data
  boot $n
done
has later 1 2

say "talos: a copy of the directory of a running member that has no quorum"
put copied
stop 2
copy() {
  rm --recursive --force talos-copy
  cp --recursive $(root 1)$data talos-copy && etcdutl export --data-dir talos-copy --to talos-exported --target-version 3.7
}
soon copy
stop 1
find $(root 1)$data $(root 2)$data -mindepth 1 -delete
go-etcdutl snapshot status talos-exported/member/snap/db
restore_alone go-etcdutl talos-exported/member/snap/db $(root 1)$data m1 https://10.0.0.1:2380 --skip-hash-check
boot 1 bootstrap
has copied 1

say "talos: bootstrap --recover-from"
stop 1
find $(root 1)$data -mindepth 1 -delete
go-etcdutl snapshot status talos.db
restore_alone go-etcdutl talos.db $(root 1)$data m1 https://10.0.0.1:2380
boot 1 bootstrap
has saved 1
boot 2
has saved 2
prints "m1 m2" voters
stop 1 2
boot 1
boot 2
has saved 1 2
