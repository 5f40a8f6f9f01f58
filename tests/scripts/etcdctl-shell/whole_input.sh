etcdctl role add r
for words in 'put a two words' 'get a b c' 'role grant-permission r read a b c' 'role revoke-permission r a b c'; do
    prints 'takes at most.*exit 128' fails etcdctl $words
done
prints 'bad number of arguments.*exit 128' fails etcdctl watch a b c
prints 'takes at most.*exit 128' fails txn '' 'put a two words' ''
prints 'its own line.*exit 3' fails txn 'mod("a") = "0" && mod("b") = "7"' 'put a 1' ''
prints '^$' etcdctl get a

ETCDCTL_PASWORD=secret ETCDCTL_HEX=secret etcdctl get a 2>log
grep -q ETCDCTL_PASWORD log
etcdctl get a --debug --user ann:secret 2>>log
etcdctl get a --debug --user ann --password secret 2>>log
[[ $(<log) != *secret* ]]

etcdctl user add ann --interactive=false <<< 'two words'
printf '\xef\xbb\xbffrom notepad\r\n' | etcdctl user add ben --interactive=false
etcdctl user add blank --interactive=false </dev/null
etcdctl user add colon:
etcdctl user add changed:old
prints 'empty' fails etcdctl user passwd changed --interactive=false </dev/null
etcdctl user add root:root
etcdctl auth enable
etcdctl member list --user 'ann:two words'
etcdctl member list --user 'ben:from notepad'
prints 'authentication failed' fails etcdctl member list --user ann:two

# etcdctl sends no empty password, but other clients do.
log_in() {
    local body="{\"name\":\"$1\",\"password\":\"$2\"}" address=${URL0#http://}
    exec 3<>"/dev/tcp/${address%:*}/${address##*:}"
    printf 'POST /v3/auth/authenticate HTTP/1.0\r\nContent-Length: %s\r\n\r\n%s' ${#body} "$body" >&3
    cat <&3
}
prints '"token"' log_in root root
for user in blank colon changed; do
    prints 'authentication failed' log_in $user ''
done
