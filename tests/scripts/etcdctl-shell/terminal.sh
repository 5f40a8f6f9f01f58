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

# top fits 80 by 24, and restores the terminal at q.
etcdctl put "$(printf %0100d 7)/key" value
txn '' "$(printf 'put %s/key 1\n' {10..39})" '' >/dev/null
{ await grep '07/"' top; printf q; await grep icanon top; } |
    on_terminal top 'stty cols 80 rows 24; etcdctl top --interval 50ms --rows 30; echo exit $?; stty -a'
grep -q 'FSYNC P99' top
grep -q 'exit 0' top
grep -q ' icanon .* echo ' top
(($(sed '/exit 0/,$d; s/.*\[2J//' top | LC_ALL=C.UTF-8 wc -L) <= 80))
(($(sed '/exit 0/,$d' top | tr '\n' '\0' | sed 's/.*\[2J//' | tr -cd '\0' | wc -c) < 24))

# Doctor and diffs have colours, unless NO_COLOR is set.
etcdctl put a/1 two
for command in 'doctor --interval 10ms' 'history a/1 --diff'; do
    on_terminal coloured "etcdctl $command; true" </dev/null
    grep -q $'\e\[3[123]m' coloured
    NO_COLOR=1 on_terminal plain "etcdctl $command; true" </dev/null
    [[ $(<plain) != *$'\e'* && $(fails etcdctl $command) != *$'\e'* ]]
done
