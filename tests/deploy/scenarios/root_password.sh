# Root's password is lost, and the member accepts no client certificates. A temporary certificate resets the password.
getent passwd etcd || useradd --system etcd
export ETCDCTL_DIAL_TIMEOUT=60s ETCDCTL_COMMAND_TIMEOUT=60s

# start [VARIABLE=VALUE]...
start() {
  : > member.log
  env "$@" etcd --data-dir member &> member.log &
  eventually grep --quiet "ready to serve client requests" member.log
}
stop() { kill $!; wait $! || true; }
# Types the new password at each of the two prompts.
type_password() {
  for prompts in 1 2; do
    eventually prints $prompts grep --count --ignore-case "password of root" terminal >&2
    echo new
  done
}

start
etcdctl user add root:lost
etcdctl auth enable
stop

documented root-password/on-hosts-1
start $(sed --quiet '/```ini/,/```$/{/```/!p}' deploy/manual/root-password.md)
echo root-password/on-hosts-2 >> $CHECK/covered
touch terminal
type_password | script --quiet --flush --return --command "bash $CHECK/blocks/root-password/on-hosts-2" /dev/null > terminal
stop

start
prints root etcdctl --user root:new user list
refuses "authentication failed" etcdctl --user root:lost user list
