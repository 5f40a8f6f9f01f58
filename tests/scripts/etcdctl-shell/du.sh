# shellcheck shell=bash
prints '0 +0 B +0 B +0 +\(all keys\)' etcdctl du
txn '' "$(printf 'put /app/pods/%s/a 1\n' {10..21})" '' >/dev/null
for _ in 1 2 3; do
    etcdctl put /app/hot "$(printf %01000d 0)"
done
etcdctl put $'/\e[2J/x' 1

diff - <(etcdctl du --depth 3) <<'END'
    KEYS    LIVE HISTORY   WRITES             PREFIX
      14  1.3 kB  2.0 kB       16  ████░░░░░░ (all keys)
      13  1.3 kB  2.0 kB       15  ████░░░░░░   /app/
      12   300 B     0 B       12  █              /app/pods/
       1    25 B     0 B        1                   /app/pods/10/
       1    25 B     0 B        1                   /app/pods/11/
       1    25 B     0 B        1                   /app/pods/12/
       1    25 B     0 B        1                   /app/pods/13/
       1    25 B     0 B        1                   /app/pods/14/
       1    25 B     0 B        1                   /app/pods/15/
       1    25 B     0 B        1                   /app/pods/16/
       1    25 B     0 B        1                   /app/pods/17/
       1    25 B     0 B        1                   /app/pods/18/
       1    25 B     0 B        1                   /app/pods/19/
       2    50 B     0 B        2                   (2 more)
       1    18 B     0 B        1               "/\x1b[2J/"

    KEYS    LIVE HISTORY   WRITES             HEAVIEST KEYS
       1  1.0 kB  2.0 kB        3  ███░░░░░░  /app/hot
       1    25 B     0 B        1             /app/pods/10/a
       1    25 B     0 B        1             /app/pods/11/a
       1    25 B     0 B        1             /app/pods/12/a
       1    25 B     0 B        1             /app/pods/13/a
       1    25 B     0 B        1             /app/pods/14/a
       1    25 B     0 B        1             /app/pods/15/a
       1    25 B     0 B        1             /app/pods/16/a
       1    25 B     0 B        1             /app/pods/17/a
       1    25 B     0 B        1             /app/pods/18/a

At revision 6, with the writes after revision 1. █ is live, and ░ is history.
END
prints '13 .* /app.*  /app/' etcdctl du /app
prints 'from-snapshot.*since.*exit' fails etcdctl du --from-snapshot x --since 1h
prints 'x.*exit 1' fails etcdctl du --from-snapshot x
prints 'only text or JSON' fails etcdctl du -w fields
prints ' du +Shows' etcdctl --help

etcdctl user add root:root
etcdctl user add ann:ann
etcdctl role add pods
etcdctl role grant-permission pods read --prefix /app/pods/
etcdctl user grant-role ann pods
etcdctl auth enable
prints '"keys":12,' etcdctl --user ann:ann du /app/pods/ -w json
prints 'permission denied: name keys' fails etcdctl --user ann:ann du
prints 'cannot count keys: .*permission denied' etcdctl --user ann:ann top -n 1 --interval 10ms
