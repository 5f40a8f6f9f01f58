# Runs a command in new control groups, which it sees as the roots of their hierarchies, and removes them afterwards.
# A kubelet in there cannot see or change the machine's other groups.
set -eu
root=/sys/fs/cgroup leaf=etcd-node-$(< /proc/sys/kernel/random/uuid) groups=()
if [ -e $root/cgroup.controllers ]; then
  # In version 2, a group with processes, such as the caller's, cannot give controllers to its children.
  groups=($root/$leaf)
else
  while IFS=: read -r _ name path; do
    [ -z "$name" ] || groups+=("$root/${name#name=}${path%/}/$leaf")
  done < /proc/self/cgroup
fi

remove() {
  local group try
  [ -z "${child-}" ] || kill -KILL $child 2> /dev/null || true
  for group in "${groups[@]}"; do
    # A group is busy until its killed processes are gone.
    for try in {1..100}; do
      [ -d "$group" ] || break
      find "$group" -depth -type d -exec rmdir {} + 2> /dev/null || sleep 0.1
    done
  done
}
trap remove EXIT

mkdir "${groups[@]}"
for group in "${groups[@]}"; do
  if [ -e "$group/cpuset.cpus" ] && [ ! -e "$group/cgroup.controllers" ]; then
    for file in cpuset.{cpus,mems}; do cat "$group/../$file" > "$group/$file"; done
  fi
  # By default, all of the node would get as much of a busy machine as one thread outside.
  [ ! -e "$group/cpu.shares" ] || echo 4096 > "$group/cpu.shares"
  [ ! -e "$group/cpu.weight" ] || echo 400 > "$group/cpu.weight"
done
(
  for group in "${groups[@]}"; do echo $BASHPID > "$group/cgroup.procs"; done
  [ -e $root/cgroup.controllers ] || exec unshare --cgroup "$@"
  # For the same reason, the command leaves its new root for a child.
  exec unshare --cgroup sh -ec 'mkdir "$0/init"; echo $$ > "$0/init/cgroup.procs"
    for name in $(cat "$0/cgroup.controllers"); do echo +$name > "$0/cgroup.subtree_control"; done
    exec "$@"' "$groups" "$@"
) &
child=$!
status=0
wait $child || status=$?
child=
exit $status
