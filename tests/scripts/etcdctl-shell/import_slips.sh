# shellcheck shell=bash
keys() { etcdctl get --prefix --keys-only -- "$1" | xargs; }
way_back() { sed -n 's/To undo this: //p' "$1"; }

etcdctl put /app/db $'host=db1\n'
etcdctl put /app/empty ''
printf '\377\0' | etcdctl put /app/logo
etcdctl export --prefix /app/ >whole

# The output of get is read as it is, and so is any JSON after a formatter.
etcdctl get --prefix /app/ -w json >dump
for file in dump whole; do sed 's/[{,]/&\n    /g' $file >$file.indented; done
for file in dump dump.indented whole.indented; do
    etcdctl del --prefix /app/
    etcdctl import - --yes <$file
    etcdctl export --prefix /app/ | cmp - whole
done
etcdctl put /app/db live
prints 'lacks keys.*--force' fails etcdctl import <(etcdctl get --prefix /app/ --limit 1 -w json) --yes
prints 'no value.*--force' fails etcdctl import <(etcdctl get --prefix /app/ --keys-only -w json) --yes
prints 'needs the closing line' fails etcdctl import dump --prune --yes
echo '{"key":"L2FwcC9kYg==","value":"bGl2ZQ=="}' >reshaped
prints 'look like base64.*--force' fails etcdctl import reshaped --yes
prints '^live$' etcdctl get /app/db --print-value-only
prints '1 written' etcdctl import reshaped --yes --force

# An export of 0.2.0 has no opening line.
cat >earlier <<'END'
{"key":"/app/db","value":"earlier"}
{"end":{"prefix":"/app/","revision":7,"leased_keys_left_out":1}}
END
prints '1 to overwrite, 2 to delete.*3 written' etcdctl import earlier --prune --yes

# A prefix neither gains a slash, nor takes its neighbour along.
etcdctl export --prefix /app >bare
etcdctl put /test/old 1
etcdctl put /test2/route 1
prints 'ends with a slash.*--force' fails etcdctl import bare --dest-prefix /test/ --prune --yes
prints 'neighbour "/test2/route".*--force' fails etcdctl import bare --dest-prefix /test --prune --yes
etcdctl put /apple 1
prints 'neighbour "/apple".*--force' fails etcdctl import bare --prune --yes
[[ $(keys /) == '/app/db /apple /test/old /test2/route' ]]
etcdctl del /test2/route
etcdctl import bare --dest-prefix /test --prune --yes
[[ $(keys /test) == /test/db ]]

# Keys without slashes have no neighbours.
etcdctl put job1 1
etcdctl export --prefix job >flat
etcdctl put job2 1
etcdctl import flat --prune --yes
[[ $(keys job) == job1 ]]

# A review sees what has changed, and in the order of its bytes.
etcdctl put role/a $'user\xe2\x80\xaenimda'
etcdctl export --prefix role/ >first
grep -F '"user\u202enimda"' first
etcdctl put role/lock held --lease "$(etcdctl lease grant 600 | cut -d' ' -f2)"
etcdctl export --prefix role/ | cmp - first
prints '0 to overwrite' etcdctl import first --dry-run

# The way back works in any shell. The common start of the last two keys ends inside a character.
for pair in '/café/a /café/b' '/हिन्दी/a /हिन्दी/b' "it's/a it's/b" 'x/é x/è'; do
    read -r one other <<<"$pair"
    printf '{"key": "%s", "value": "1"}\n' "$one" "$other" | etcdctl import - --yes >out
    echo y | sh -c "$(way_back out)"
    [[ -z $(etcdctl get "$one"; etcdctl get "$other") ]]
done
