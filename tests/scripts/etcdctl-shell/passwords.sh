# shellcheck shell=bash
# Each of these files has the same password, for each command that reads one.
printf ' two words \t\n' >blanks
printf '\xef\xbb\xbftwo words\r\n' >notepad
printf 'two words\r\n' | iconv -f UTF-8 -t UTF-16 >powershell
files=(blanks notepad powershell)
for file in "${files[@]}"; do
    etcdctl user add "added-$file" --interactive=false <"$file"
    etcdctl tenant apply - <<<"users: {tenant-$file: {password-file: $file}}"
done
printf 'a\na\n' | etcdctl user add root
etcdctl auth enable
etcdctl member list --user root:a
for file in "${files[@]}"; do
    for user in "added-$file" "tenant-$file"; do
        etcdctl member list --user "$user:two words"
        etcdctl member list --user "$user" <"$file"
    done
done
printf 'caf\xe9\n' >latin
prints 'password: .*not UTF-8.*exit 3' fails etcdctl member list --user root <latin
