# Only a caller with a certificate sees the addresses of others.
certified() { at "$TLS_URL" --cacert "$CA" --cert "$CERT" --key "$KEY" "$@"; }
masked() { certified history "$@" | sed -E 's/[-0-9]+T[0-9:.]+Z/TIME/; s/127.0.0.1:[0-9]+/ADDRESS/' | ids; }

etcdctl put app/a $'one\ntwo'
certified put other secret
etcdctl put app/a $'one\n\e[2J'
etcdctl put $'app/\n\e' x --lease "$(etcdctl lease grant 600 | cut -d' ' -f2 | tee lease)"
etcdctl lease revoke "$(cat lease)"
diff - <(masked --prefix app/ --diff) <<'END'
2, TIME, -, ADDRESS, PUT, app/a
  + one
  + two
4, TIME, -, ADDRESS, PUT, app/a
  - two
  + \x1b[2J
5, TIME, -, ADDRESS, PUT, "app/\n\x1b"
  + x
6, TIME, (lease ID revoked), ADDRESS, DELETE, "app/\n\x1b"
  - x
END
prints '^3, TIME, \(certificate .+\), ADDRESS, PUT, other$' masked other
prints 'REVISION.*WHO.*PUT +│ other' masked other -w table
time=$(etcdctl history app/a --rev 3 | cut -d, -f2)
prints '^4, .*- two' masked app/a --since $time --diff
prints 'is no time.*exit 128' fails etcdctl history app/a --since 4
prints 'in the future.*exit 128' fails etcdctl history app/a --since 2999-01-01

put_briefly() { etcdctl put brief x --lease "$(etcdctl lease grant 1 | cut -d' ' -f2)"; }
await put_briefly
await prints '8, TIME, \(lease ID expired\), -, DELETE, brief' masked brief

etcdctl compaction 4
prints '^2-4, -, -, -, UNKNOWN, \(compacted' masked other --since 1h

etcdctl user add root:root
etcdctl user add ann:ann
etcdctl role add app
etcdctl role grant-permission app readwrite app/ --prefix
etcdctl role grant-permission app read other
etcdctl user grant-role ann app
etcdctl auth enable
etcdctl --user root:root del '' --prefix
export ETCDCTL_USER=ann:ann
prints 'permission denied' fails etcdctl history app --prefix
prints 'permission denied: name keys' fails etcdctl undo --revision 9 --yes
prints '0 written.*permission denied' fails etcdctl undo --revision 9 other --yes
etcdctl undo --revision 9 --prefix app/ --yes
ETCDCTL_USER=root:root prints '9, TIME, root, .*10, TIME, ann, ' masked app/a
prints '^$' etcdctl get other

printf 'k8s\0secret' | etcdctl put app/binary
prints 'PUT, app/binary.  \+ \(10 bytes; --hex shows them\)$' masked --match 'app/*in*' --diff
