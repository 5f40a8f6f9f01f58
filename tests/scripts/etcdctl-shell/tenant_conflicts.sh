state() { etcdctl tenant list -w json; }
granted() { etcdctl role get etcdctl-tenant/shop | grep -o 'prefix [^)]*' | sort -u | xargs; }
# Applies each argument as a file. All commands get theirs at the same time, and must succeed.
at_once() {
    local commands=() file
    for file in "$@"; do
        { await test -e go; echo "$file"; } | etcdctl tenant apply - &
        commands+=($!)
    done
    touch go
    for command in "${commands[@]}"; do wait "$command"; done
    rm go
}
# Plans a file, runs a command while the plan waits for its answer, and then executes it.
around() {
    echo "$1" > file.yaml
    rm -f go said
    { await test -e go; echo y; echo y; } | etcdctl tenant apply file.yaml --prune &> said &
    await grep -qs 'Write these changes' said
    "${@:2}"
    touch go
    wait $!
}

for round in 1 2 3; do
    rm -f go
    at_once "{users: {shop: {read-write: [/a$round/]}}, prefixes: {/$round/: {max-keys: 1}}}" \
        "{users: {shop: {read-write: [/b$round/]}}, prefixes: {/$round/: {max-bytes: 2}}}" \
        "{users: {shop: {max-watchers: $round}}, prefixes: {/$round/: {requests-per-second: 3}}}" \
        "{users: {shop: {max-leases: $round}}, prefixes: {/$round/: {bytes-per-second: 4}}}"
    prints "\"max-watchers\":$round,\"max-leases\":$round}" state
    prints "/$round/\",\"limits\":.\"requests-per-second\":3,\"bytes-per-second\":4,\"max-keys\":1,\"max-bytes\":2}" state
    [[ $(granted) =~ ^prefix\ /[ab]$round/$ ]]
done

# The role ends as one file has it, and the limits that the plan has not read are pruned too.
echo '{users: {shop: {read-write: [/second/]}}, prefixes: {/second/: {max-keys: 1}}}' > second.yaml
around 'users: {shop: {read-write: [/first/]}}' etcdctl tenant apply second.yaml
[[ $(granted) = 'prefix /first/' && $(state) != */second/* ]]

# Somebody else takes the same prefix meanwhile.
take() {
    etcdctl user add mail --no-password
    etcdctl role add mail
    etcdctl role grant-permission mail readwrite --prefix /both/
    etcdctl user grant-role mail mail
}
fails around 'users: {shop: {read-write: [/both/]}}' take
prints 'keys of user mail.*changes were made' cat said
