apply() { etcdctl tenant apply - "${@:2}" <<< "$1"; }
state() { etcdctl tenant list -w json; }
status() { "$@" > /dev/null && echo 0 || echo $?; }
said() { "$@" 2>&1; }
refuses() {
    local before
    before=$(state)
    prints "$1.*nothing was changed" fails apply "${@:2}"
    [[ $(state) = "$before" ]]
}

teams='{users: {billing: {read-write: [/shop-payments/], read: [/shared/]}}, prefixes: {/shop-payments/: {max-keys: 9}}}'
[[ $(status apply "$teams" --dry-run --exit-code) = 1 && $(status apply "$teams" --dry-run) = 0 ]]
apply "$teams"
[[ $(status apply "$teams" --dry-run --exit-code) = 0 ]]
[[ $(status apply 'users: [' --dry-run --exit-code) = 2 ]]
[[ $(status apply "$teams" --dry-run --exit-code --typo) = 2 ]]
prints 'needs --dry-run' fails apply "$teams" --exit-code

for blank in '' '# a template' '---' $'users:\n#  billing: {}' $'users:\n  billing:\n#    max-watchers: 5'; do
    prints 'nothing was changed.* is empty' fails apply "$blank" --prune --yes
done

for key in /shop-payments/1 /shop-payments/2 /docs/1 /docs/2 /old/1; do etcdctl put $key value; done
etcdctl del /old/1
refuses '/shop lacks a final slash.* of user billing' 'users: {shop: {read: [/shop]}}'
refuses '/doc lacks a final slash.* the key /docs/1' 'users: {shop: {read: [/doc]}}'
refuses 'loses read-write /shop-payments/' 'users: {billing: {read: [/shared/]}}'
refuses 'max-keys 1 is below its present use of 2' 'prefixes: {/shop-payments/: {max-keys: 1}}'
refuses 'max-bytes 23 is below its present use of 24' 'prefixes: {/docs/: {max-bytes: 23}}'
pasted='users: {search: {read-write: [/shop-payments/]}}'
refuses 'keys of user billing' "$pasted"
[[ $(status apply "$pasted" --dry-run --exit-code) = 2 ]]
prints 'Warning: .*keys of user billing.*Applied' said apply "$pasted" --force
[[ $(apply "$pasted" 2>&1) = 'Nothing to change' && $(apply "$teams" 2>&1) = 'Nothing to change' ]]

prints 'Warning: .*/old/ already has history.*Applied' said apply 'users: {heir: {read-write: [/old/]}}'
prints 'Warning: .*bind no tenant.*exceeds the quota.*does not exist.*Applied' \
    said apply '{users: {typo: {max-watchers: 1}}, prefixes: {/typo/: {max-bytes: 900TiB}}}'

# An entry that has either list sets both.
prints 'revoke read /shared/' apply 'users: {billing: {read-write: [/shop-payments/]}}' --force
prints 'revoke read-write /shop-payments/' apply 'users: {search: {read: [/shared/], read-write: []}}'
apply '{}' --prune --yes
[[ -z $(etcdctl role list) ]]
