# Stands for systemd: runs the command of the file $unit, as its user and with its environment files.
setting() { sed -n "s/^$1=//p" "$unit"; }
systemctl() {
  [ "$*" != daemon-reload ] || return 0
  [ "$*" = "enable --now etcd" ]
  install --directory --owner "$(setting User)" "/var/lib/$(setting StateDirectory)"
  env $(grep -hs ^ETCD_ $(setting EnvironmentFile | sed 's/^-//') | xargs) setpriv --reuid "$(setting User)" \
    --regid "$(setting Group)" --clear-groups $(setting ExecStart) &> service.log &
}
