# shellcheck shell=bash
revision() { etcdctl snapshot status "$1" -w fields | awk '/Revision/ {print $3}'; }
# earlier BUMP FILE: stands in for a snapshot of a cluster that was restored, and has had no write since.
earlier() {
    etcdctl snapshot restore first.db --data-dir "$1" --bump-revision "$1" --mark-compacted
    cp "$1/member/snap/db" "$2"
}
etcdctl put key first
etcdctl pod --snapshot=hourly.db
cp hourly.db first.db
etcdctl pod --snapshot=hourly.db
etcdctl put key second
etcdctl pod --snapshot=hourly.db
prints '^3$' revision hourly.db
[[ ! -e set_aside.db ]]

echo damaged >hourly.db
etcdctl pod --snapshot=hourly.db
[[ ! -e set_aside.db ]]

# The schedules share one file, which keeps the highest.
for step in hourly:200:200 daily:100:200 daily:300:300; do
    IFS=: read -r name bump highest <<<"$step"
    earlier "$bump" "$name.db"
    for _ in 1 2; do etcdctl pod --snapshot="$name.db"; done
    prints '^3$' revision "$name.db"
    cmp set_aside.db "$highest/member/snap/db"
done
