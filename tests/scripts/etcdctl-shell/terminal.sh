on_terminal() { TERM=xterm script -qefc "stty cols 100 rows 40; $2" /dev/null >"$1"; }

etcdctl put a/1 one
on_terminal save 'etcdctl snapshot save one.db' </dev/null
grep -q 'B/s, .* left' save
etcdctl snapshot save two.db 2>log
[[ $(grep -v '^{"level"' log) = '' ]]

{ await grep 'following, 1 keys' mirror; printf '\3'; } |
    on_terminal mirror "exec env --default-signal=INT etcdctl make-mirror --prefix a/ --dest-prefix b/ $URL0" ||
    [[ $? = 130 ]]
grep -q '/1 keys' mirror
grep -q 'following, 1 keys' mirror

{ await grep Password add; echo secret; await grep again add; echo secret; await grep created add; } |
    on_terminal add 'etcdctl user add ann'
[[ $(<add) != *secret* ]]

# Ctrl-C at the prompt restores the echo.
{ await grep Password cancel; printf '\3'; await grep icanon cancel; } |
    on_terminal cancel 'etcdctl user add bob; echo exit $?; stty -a'
grep -q 'exit 255' cancel
grep -q ' echo ' cancel
