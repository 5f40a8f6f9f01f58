export XDG_CONFIG_HOME=$PWD/config
file=config/etcdctl/contexts.toml
etcdctl user add root:right
etcdctl user add ann:other
etcdctl auth enable

prints 'needs a name and --endpoints' fails etcdctl context add nowhere --user root:right
ETCDCTL_USER=root:right etcdctl context add anonymous --endpoints "$URL0"
echo '# a note' >>$file
etcdctl context add prod --endpoints "$URL0" --user root --password right
etcdctl context add tls --endpoints "$TLS_URL" --cacert "$CA" --cert "$CERT" --key "$KEY" --user root:right
prints 'it exists' fails etcdctl context add prod --endpoints "$DEAD"
[[ $(stat -c %a $file) = 600 && $(etcdctl context list) != *right* ]]
prints "prod, $URL0, root" etcdctl context list

# A context replaces all variables of its kind, also those that it does not set.
export ETCDCTL_ENDPOINTS=$DEAD ETCDCTL_USER=root:right ETCDCTL_CACERT=missing
etcdctl --context prod put key one
ETCDCTL_CONTEXT=tls ETCDCTL_ENDPOINTS= etcdctl put key two
prints 'user name is empty' fails etcdctl --context anonymous get key
ETCDCTL_CONTEXT=anonymous etcdctl --context prod get key
ETCDCTL_WRITE_OUT=json prints '"kvs"' etcdctl --context prod get key
for name in '' prd; do
    prints 'no context.*"prod".*exit 128' fails etcdctl --context "$name" get key
done

# Two variables must name the same cluster. The endpoints may then be some of the context's.
ETCDCTL_CONTEXT=prod prints 'ETCDCTL_CONTEXT.*ETCDCTL_ENDPOINTS.*exit 128' fails etcdctl del key
ETCDCTL_CONTEXT=prod ETCDCTL_ENDPOINTS=$URL0,$DEAD prints 'exit 128' fails etcdctl del key
ETCDCTL_CONTEXT=prod ETCDCTL_ENDPOINTS=$URL0 ETCDCTL_DISCOVERY_SRV=other.invalid \
    prints 'ETCDCTL_DISCOVERY_SRV.*exit 128' fails etcdctl del key
ETCDCTL_CONTEXT=prod prints two etcdctl --endpoints "$URL0" get key
etcdctl context add pair --endpoints "$DEAD,$URL0" --user root:right
ETCDCTL_CONTEXT=pair ETCDCTL_ENDPOINTS=${URL0#http://} etcdctl snapshot save of-one-member.db

# Flags override it, and another user does not get its password.
prints 'permission denied' fails etcdctl --context prod --user ann:other get key
prints 'authentication failed' fails etcdctl --context tls --password wrong get key
prints 'Password: .*permission denied' fails etcdctl --context prod --user ann get key <<<other

# Its login goes only to its own endpoints.
etcdctl --context prod --endpoints "$URL0" get key
prints 'user name is empty' fails etcdctl --context prod --endpoints "${URL0/127.0.0.1/localhost}" get key
prints 'not --command-timeout' fails etcdctl context add slow --endpoints "$URL0" --command-timeout 30s

ETCDCTL_CONTEXT=prod ETCDCTL_ENDPOINTS=$URL0 prints 'To undo this: .*--context=prod' etcdctl import <(echo '{"key": "k", "value": ""}') --yes
prints 'in the context prod\? .*To undo this: .*--context=prod' fails etcdctl --context prod undo --revision 3 <<<y
etcdctl context delete tls
grep -q 'a note' $file
prints 'no context' fails etcdctl --context tls get key

# A file as an editor saves it.
printf '\xef\xbb\xbf[mine]\r\nendpoints = ["%s"]\r\nuser = "root:right"\r\ncacert = "ca.pem"\r\n' "$URL0" >$file
cp "$CA" config/etcdctl/ca.pem
prints one etcdctl --context mine get key
iconv -f UTF-8 -t UTF-16LE $file >wide && cat wide >$file
prints one etcdctl --context mine get key
chmod 644 $file
prints 'chmod 600' fails etcdctl --context mine get key
chmod 600 $file
refuses() {
    printf "$2" >$file
    fails etcdctl --context mine get key >output
    grep -q "contexts.toml: .*$1" output
    [[ $(<output) != *secret* ]]
}
refuses 'line 3' '[mine]\nendpoints = "a:1"\npassword = secret\n'
refuses '"pasword" is none of' '[mine]\nendpoints = "a:1"\npasword = "secret"\n'
refuses 'no endpoints' '[mine]\nuser = "root:secret"\n'
refuses 'in no context' 'password = "secret"\n'
refuses 'line 2 is not UTF-8' '[mine]\npassword = "secret\xe9"\n'
