# Each line runs with both programs, on a new member for each program.
await prints '"StorageVersion" : "3.7.0"' etcdctl endpoint status -w fields

# Help and syntax
etcdctl
etcdctl --help
etcdctl -h version
etcdctl help
etcdctl help get
etcdctl help lease grant
etcdctl help nope
etcdctl options
etcdctl version
etcdctl vers
etcdctl version --x
etcdctl --x
etcdctl det
etcdctl membr
etcdctl le
etcdctl l
etcdctl lease help
etcdctl endpoint
etcdctl get -h
etcdctl put -h
etcdctl del -h
etcdctl txn -h
etcdctl t -h
etcdctl compaction -h
etcdctl watch -h
etcdctl lease -h
etcdctl lease keep-alive -h
etcdctl lease timetolive -h
etcdctl member -h
etcdctl member add -h
etcdctl member list -h
etcdctl member promote -h
etcdctl endpoint status -h
etcdctl endpoint hashkv -h
etcdctl alarm -h
etcdctl defrag -h
etcdctl snapshot -h
etcdctl snapshot save -h
etcdctl make-mirror -h
etcdctl move-leader -h
etcdctl lock -h
etcdctl elect -h
etcdctl auth -h
etcdctl user -h
etcdctl user add -h
etcdctl role -h
etcdctl role grant-permission -h
etcdctl check -h
etcdctl check perf -h
etcdctl check datascale -h
etcdctl downgrade -h
etcdctl completion -h
etcdctl options -h
etcdctl help -h
etcdctl t -h
etcdctl completion
etcdctl completion csh
etcdctl completion bash zsh
etcdctl __complete ''
etcdctl __complete m
etcdctl __complete member ''
etcdctl __complete get -
etcdctl __complete get --sort-by ''
etcdctl __complete get -w ''
etcdctl __complete endpoint status -
etcdctl __complete endpoint --cluster ''
etcdctl __complete -
etcdctl __complete help lease ''
etcdctl __complete check perf --load ''
etcdctl get a --limit
etcdctl get a --limit x
etcdctl get a --prefix=maybe
etcdctl get a -z
etcdctl get a --dial-timeout 5
etcdctl get a ---x
etcdctl get a -w yaml
etcdctl get a --cert ''
etcdctl get a --cert missing
etcdctl get a --cert missing --key missing
etcdctl get a --cacert missing
etcdctl get a --max-request-bytes 9 --max-recv-bytes 8
etcdctl get a --max-request-bytes 1
etcdctl get a --max-recv-bytes 1
etcdctl get a --command-timeout 0
etcdctl get a --user a:b
etcdctl get a --user a:

# Keys
etcdctl put
etcdctl put a
etcdctl put a 1
etcdctl put b 3
etcdctl put c 2
etcdctl put '' v
etcdctl put d -- -1
etcdctl put d -1
etcdctl put $'e\xff' $'<\n\x80é"'
etcdctl put $'\xff\xff' ''
etcdctl put a --ignore-value --prev-kv
etcdctl put a 1 --ignore-value
etcdctl put z 1 --ignore-lease
etcdctl put a 1 --lease zz
etcdctl put a 1 --lease 12
etcdctl put a 1 --lease ffffffffffffffff
printf 'two\nlines\0' | etcdctl put f
head -c 1700000 /dev/zero | etcdctl put big
head -c 2200000 /dev/zero | etcdctl put big
etcdctl put a 4 --prev-kv -w simple
etcdctl put a 4 --prev-kv -w json
etcdctl put a 4 --prev-kv -w fields
etcdctl put a 4 --prev-kv -w protobuf
etcdctl put a 4 --prev-kv -w table
etcdctl get
etcdctl get ''
etcdctl get a
etcdctl get a c
etcdctl get a c --prefix
etcdctl get a --prefix --from-key
etcdctl get a --keys-only --count-only
etcdctl get a --count-only
etcdctl get a --count-only -w fields
etcdctl get a --print-value-only
etcdctl get a --print-value-only -w json
etcdctl get a --rev 2
etcdctl get a --rev 999
etcdctl get a --rev -1
etcdctl get a --consistency s
etcdctl get a --consistency x
etcdctl get $'\xff' --prefix
etcdctl get $'e\xff' --hex
etcdctl get c --from-key
etcdctl get '' --prefix --keys-only
etcdctl get '' --prefix --order descend
etcdctl get '' --prefix --order up
etcdctl get '' --prefix --sort-by value
etcdctl get '' --prefix --sort-by modify --order DESCEND
etcdctl get '' --prefix --sort-by create
etcdctl get '' --prefix --sort-by size
etcdctl get '' --prefix --min-mod-rev 4 --max-mod-rev 6
etcdctl get '' --prefix --min-mod-rev 7 --max-mod-rev 6
etcdctl get '' --prefix --min-create-rev 3 --max-create-rev 4
etcdctl get '' --prefix --min-create-rev 3 --max-create-rev 2
etcdctl get '' --prefix --hex -w fields
etcdctl get '' --prefix --stream --order descend
etcdctl get '' --prefix --stream --count-only -w fields
etcdctl get '' --from-key --limit 6 -w simple
etcdctl get '' --from-key --limit 6 -w json
etcdctl get '' --from-key --limit 6 -w fields
etcdctl get '' --from-key --limit 6 -w protobuf
etcdctl get '' --from-key --limit 6 --stream -w simple
etcdctl get '' --from-key --limit 6 --stream -w json
etcdctl get '' --from-key --limit 6 --stream -w fields
etcdctl get '' --from-key --limit 6 --stream -w protobuf
etcdctl get missing -w json
etcdctl get missing --stream -w json
etcdctl -wjson --hex ge a
etcdctl del
etcdctl del a b c
etcdctl del a --prefix --from-key
etcdctl del a b --prefix
etcdctl del missing
etcdctl del x y --range
etcdctl del ''
etcdctl put x 1 && etcdctl del x --prefix --prev-kv -w simple
etcdctl put x 1 && etcdctl del x --prefix --prev-kv -w json
etcdctl put x 1 && etcdctl del x --prefix --prev-kv -w fields
etcdctl put x 1 && etcdctl del x --prefix --prev-kv -w protobuf
etcdctl put x 1 && etcdctl del x --prefix --prev-kv -w table

# Transactions
etcdctl txn
etcdctl txn extra
etcdctl txn -i
txn 'mod("a") > "0"' $'put x "a b\\n\\x00\\u00e9\\101"\nget x\ndel y' 'get a' -w simple
txn 'mod("a") > "0"' $'put x "a b\\n\\x00\\u00e9\\101"\nget x\ndel y' 'get a' -w json
txn 'mod("a") > "0"' $'put x "a b\\n\\x00\\u00e9\\101"\nget x\ndel y' 'get a' -w fields
txn 'mod("a") > "0"' $'put x "a b\\n\\x00\\u00e9\\101"\nget x\ndel y' 'get a' -w protobuf
txn 'mod("a") > "0"' $'put x "a b\\n\\x00\\u00e9\\101"\nget x\ndel y' 'get a' -w table
txn 'value("a") = "4"' 'get b' 'get c' -i
txn 'val("a") != "4"' 'get b' 'get c' -i
txn 'ver("a") < "9"' 'get b' 'get c' -i
txn 'c( "a")   =   "2"' 'get b' 'get c' -i
txn 'm(`a`) > `1`' 'get b' 'get c' -i
txn 'mod' 'get b' 'get c' -i
txn 'mod(a) = "1"' 'get b' 'get c' -i
txn 'mod("a")= "1"' 'get b' 'get c' -i
txn 'mod("a") = 1' 'get b' 'get c' -i
txn 'mod("a") ="1"' 'get b' 'get c' -i
txn 'mod("a")' 'get b' 'get c' -i
txn 'mod("a") = "x"' 'get b' 'get c' -i
txn 'size("a") = "1"' 'get b' 'get c' -i
txn '' get ''
txn '' 'fetch a' ''
txn '' 'get a --nope' ''
txn '' 'get a --hex' ''
txn '' 'g a c --keys-only' ''
txn '' "put y 'a b'" ''
txn '' 'put y "\q"' ''
txn '' 'put y "open' ''
txn '' 'put y' ''
txn '' 'del y --prev-kv' ''
txn '' $'put y 1\nput y 2' ''

# Watches end at their first event, because the command fails.
etcdctl watch
etcdctl watch a --
etcdctl watch -- false
etcdctl watch a b --prefix
etcdctl watch -i
etcdctl watch b a
etcdctl watch b a -w json
etcdctl watch a --rev 1 -- missing
etcdctl watch a --rev 1 -- ./missing
etcdctl watch a c --rev 1 --hex -- false
etcdctl watch x --prefix --prev-kv --rev 1 -w simple -- false
etcdctl watch x --prefix --prev-kv --rev 1 -w json -- false
etcdctl watch x --prefix --prev-kv --rev 1 -w fields -- false
etcdctl watch x --prefix --prev-kv --rev 1 -w protobuf -- false
etcdctl watch x --prefix --prev-kv --rev 1 -w table -- false
etcdctl watch e --prefix --rev 1 -- sh -c 'env | grep ^ETCD_WATCH | sort; exit 3'
ETCDCTL_WATCH_KEY=a etcdctl watch b
ETCDCTL_WATCH_KEY=a etcdctl watch b -- false
ETCDCTL_WATCH_KEY=a ETCDCTL_WATCH_RANGE_END=c etcdctl watch --rev 1 -- false
ETCDCTL_WATCH_RANGE_END=c etcdctl watch
echo '' | etcdctl watch -i
echo 'watch' | etcdctl watch -i
echo 'get a' | etcdctl watch -i
echo 'watch a b --prefix' | etcdctl watch -i
echo 'watch --prefix' | etcdctl watch -i
echo 'watch a --nope' | etcdctl watch -i
echo 'watch a --' | etcdctl watch -i
echo 'watch a' | etcdctl watch -i
{ echo 'watch "b" --rev 1'; await grep -x 3 seen; } | etcdctl watch -i >seen; cat seen
ask() { echo progress >&3; grep notify told; }; { echo 'watch b'; await ask 3>&1; } | etcdctl watch -i -w json >told; head -1 told
etcdctl compaction
etcdctl compaction x
etcdctl compaction 999
etcdctl compaction 4 --physical
etcdctl compaction 4
etcdctl watch a --rev 1 -w simple
etcdctl watch a --rev 1 -w json
etcdctl watch a --rev 1 -w fields
etcdctl watch a --rev 1 -w protobuf
etcdctl watch a --rev 1 -w table

# Leases
etcdctl lease grant
etcdctl lease grant x
etcdctl lease grant 99999999999
etcdctl lease revoke
etcdctl lease revoke x
etcdctl lease revoke 12
etcdctl lease timetolive
etcdctl lease timetolive x
etcdctl lease timetolive -- -5
etcdctl lease keep-alive
etcdctl lease keep-alive 12 --once
etcdctl lease list -w simple
etcdctl lease list -w json
etcdctl lease list -w fields
etcdctl lease list -w protobuf
etcdctl lease timetolive 12 -w simple
etcdctl lease timetolive 12 -w json
etcdctl lease timetolive 12 -w fields
etcdctl lease timetolive 12 -w protobuf
etcdctl lease timetolive 12 -w table
etcdctl lease grant 600 | cut -d' ' -f2 >lease
etcdctl put leased v --lease $(<lease)
etcdctl lease list -w simple | ids
etcdctl lease list -w json | ids
etcdctl lease list -w fields --hex | ids
etcdctl lease keep-alive --once $(<lease) -w simple | ids
etcdctl lease keep-alive --once $(<lease) -w json | ids
etcdctl lease keep-alive --once $(<lease) -w fields --hex | ids
etcdctl lease grant 600 -w simple | ids
etcdctl lease grant 600 -w json | ids
etcdctl lease grant 600 -w fields --hex | ids
etcdctl lease timetolive $(<lease) --keys -w simple | ids | numbers
etcdctl lease timetolive $(<lease) --keys -w json | ids | numbers
etcdctl lease timetolive $(<lease) --keys -w fields | ids | numbers
etcdctl lease revoke $(<lease) -w json

# Locks and elections
etcdctl lock
etcdctl lock l true
etcdctl lock l false
etcdctl lock l missing
etcdctl lock l ./missing
etcdctl lock l --ttl 0 printenv ETCD_LOCK_REV
etcdctl lock l -- sh -c 'kill -9 $$'
etcdctl lock l etcdctl lock m printenv ETCD_LOCK_REV
etcdctl elect
etcdctl elect e
etcdctl elect e p -l
etcdctl elect e p q
etcdctl elect e p -w fields >won & await grep Count won; kill $!; wait $! && ids <won

# Maintenance
etcdctl member list -w simple
etcdctl member list -w json
etcdctl member list -w fields
etcdctl member list -w protobuf
etcdctl member list -w table | cells
etcdctl member list --hex -w json
etcdctl member list --hex -w fields
etcdctl member list --consistency s
etcdctl member list --consistency x
etcdctl member add
etcdctl member add m
etcdctl member add m http://m:1
etcdctl member add m --peer-urls m
etcdctl member add m --peer-urls http://m
etcdctl member add m --peer-urls http://m:1/path
etcdctl member remove
etcdctl member remove x
etcdctl member remove +1
etcdctl member remove 12
etcdctl member promote 12
etcdctl member update 12
etcdctl member update 12 --peer-urls $DEAD
IFS=', ' read id _ _ url _ < <(etcdctl member list); etcdctl member update $id --peer-urls $url -w simple
IFS=', ' read id _ _ url _ < <(etcdctl member list); etcdctl member update $id --peer-urls $url -w json --hex
IFS=', ' read id _ _ url _ < <(etcdctl member list); etcdctl member update $id --peer-urls $url -w fields
IFS=', ' read id _ _ url _ < <(etcdctl member list); etcdctl member update $id --peer-urls $url -w protobuf
etcdctl move-leader
etcdctl move-leader x
etcdctl move-leader 12
etcdctl move-leader $(etcdctl member list | cut -d, -f1)
etcdctl endpoint health -w simple | numbers
etcdctl endpoint health -w json | numbers
etcdctl endpoint health -w fields | numbers
etcdctl endpoint health -w protobuf | numbers
etcdctl endpoint health -w table | numbers
etcdctl endpoint status -w simple | numbers
etcdctl endpoint status -w json | numbers
etcdctl endpoint status -w fields | numbers
etcdctl endpoint status -w protobuf | numbers
etcdctl endpoint hashkv --rev 9 -w simple
etcdctl endpoint hashkv --rev 9 -w json
etcdctl endpoint hashkv --rev 9 -w fields
etcdctl endpoint hashkv --rev 9 -w protobuf
etcdctl endpoint hashkv --rev 9 -w table | cells
etcdctl endpoint hashkv --rev 999
etcdctl endpoint hashkv --rev 1 -w table
etcdctl endpoint hashkv --rev 1 -w json
etcdctl endpoint hashkv --rev 9 --cluster
etcdctl alarm list extra
etcdctl alarm list -w json
etcdctl alarm list -w fields
etcdctl alarm disarm extra
etcdctl alarm disarm -w json
etcdctl alarm disarm -w fields
etcdctl defrag --cluster --command-timeout 1m | numbers
etcdctl downgrade validate
etcdctl downgrade validate ''
etcdctl downgrade validate 1 2
etcdctl downgrade validate 3.6
etcdctl downgrade validate 3.6 -w json
etcdctl downgrade validate 3.6 -w fields
etcdctl downgrade enable 3.4
etcdctl downgrade enable x
etcdctl downgrade cancel
etcdctl snapshot save
etcdctl snapshot save missing/s.db
etcdctl snapshot save s.db && stat -c %a s.db*
mkdir directory; etcdctl snapshot save directory; ls -d directory*
etcdctl check perf --load huge
etcdctl check perf --prefix a
etcdctl check datascale --load huge
etcdctl check datascale --prefix a
etcdctl make-mirror
etcdctl make-mirror $ETCDCTL_ENDPOINTS --dest-prefix a --no-dest-prefix
etcdctl make-mirror $ETCDCTL_ENDPOINTS --rev 2
etcdctl make-mirror $ETCDCTL_ENDPOINTS --prefix b --dest-prefix m/ & await prints 3 etcdctl get m/; txn '' $'put b2 new\ndel b' ''; await prints new etcdctl get m/2; disown; kill $!; etcdctl get m/ --prefix -w json

# Endpoints and variables
at '' put a 5
at $DEAD,$ETCDCTL_ENDPOINTS put a 5
at $DEAD --endpoints $ETCDCTL_ENDPOINTS put a 5
at ${ETCDCTL_ENDPOINTS#http://} put a 5
at " $ETCDCTL_ENDPOINTS/" put a 5
at $DEAD --command-timeout 20ms get a
at $DEAD --command-timeout 20ms put a 1
at $DEAD --command-timeout 20ms lease grant 5
at $DEAD --command-timeout 20ms endpoint health
at $DEAD --command-timeout 20ms endpoint status
at $DEAD --command-timeout 20ms endpoint status --cluster
at $DEAD --command-timeout 20ms snapshot save t.db
at $DEAD --command-timeout 20ms get a --user a:b --dial-timeout 20ms
at ${ETCDCTL_ENDPOINTS/http/https} --insecure-skip-tls-verify --command-timeout 50ms put a 1
at $DEAD,$DEAD snapshot save t.db
ETCDCTL_WRITE_OUT=json etcdctl get a
ETCDCTL_HEX=true etcdctl get a
ETCDCTL_HEX=maybe etcdctl get a
ETCDCTL_KEYS_ONLY=true etcdctl get a
ETCDCTL_API=2 etcdctl get a
ETCDCTL_USER= etcdctl get a
ETCDCTL_HEX=true etcdctl get a --hex
etcdctl get a --debug 2>&1 | grep ^ETCDCTL_

# Users and roles
etcdctl role add
etcdctl role get
etcdctl role delete
etcdctl role list x
etcdctl role add ''
etcdctl role add r
etcdctl role add r
etcdctl role add '<é&>' -w json
etcdctl role grant-permission r
etcdctl role grant-permission r all a
etcdctl role revoke-permission r
etcdctl role grant-permission r read a
etcdctl role grant-permission r write b d
etcdctl role grant-permission r readwrite $'p\xff' --prefix
etcdctl role grant-permission r READ x --from-key
etcdctl role grant-permission r write '' --prefix
etcdctl role grant-permission r read a b --prefix
etcdctl role grant-permission r read a b --from-key
etcdctl role grant-permission r read a --prefix --from-key
etcdctl role get r -w simple
etcdctl role get r -w json
etcdctl role get r -w fields
etcdctl role get r -w protobuf
etcdctl role get r -w table
etcdctl role list -w simple
etcdctl role list -w json
etcdctl role list -w fields
etcdctl role list -w protobuf
etcdctl role list -w table
etcdctl role revoke-permission r b d
etcdctl role revoke-permission r '' --prefix
etcdctl role revoke-permission r x --from-key -w fields
etcdctl role revoke-permission r nothing
etcdctl user add
etcdctl user add :p
etcdctl user add u
etcdctl user add root:p
etcdctl user add n --no-password -w protobuf
etcdctl user add o:x --new-user-password p
etcdctl user get
etcdctl user delete
etcdctl user passwd
etcdctl user list x
etcdctl user grant-role u
etcdctl user revoke-role u
printf 'p\nq\n' | etcdctl user add u
printf 'p\np\n' | etcdctl user add u
echo new | etcdctl user passwd u --interactive=false
etcdctl user grant-role u r
etcdctl user get u -w simple
etcdctl user get u -w json
etcdctl user get u -w fields
etcdctl user get u -w protobuf
etcdctl user get u -w table
etcdctl user list -w simple
etcdctl user list -w json
etcdctl user list -w fields
etcdctl user list -w protobuf
etcdctl user list -w table
etcdctl user get u --detail
etcdctl auth enable x
etcdctl auth disable x
etcdctl auth status x
etcdctl auth enable
etcdctl auth status --user root:p -w simple
etcdctl auth status --user root:p -w json
etcdctl auth status --user root:p -w fields
etcdctl auth status --user root:p -w protobuf
etcdctl auth status --user root:p -w table
etcdctl get a
etcdctl get a --user u:new
etcdctl get a --user u --password new
etcdctl get a --user u:old
etcdctl get a --user n:p
etcdctl get a --user u <<<new
etcdctl --user u:new put a 1
etcdctl --user u:new watch c
etcdctl --user u:new snapshot save t.db
etcdctl --user u:new lock l true
etcdctl --user u:new elect -l e
etcdctl --user u:new endpoint health | numbers
etcdctl --user u:old endpoint health -w table | cells
etcdctl --user u:old endpoint status --cluster
etcdctl --user u:old snapshot save t.db
etcdctl --user root:p role get root
etcdctl --user root:p user revoke-role u r
etcdctl --user root:p user delete u
etcdctl --user root:p role delete r
etcdctl --user root:p auth disable
