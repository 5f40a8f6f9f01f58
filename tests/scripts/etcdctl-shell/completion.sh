export XDG_CONFIG_HOME=$PWD/config
# offers 'WORDS AND DIRECTIVE' ARGUMENTS...
offers() { diff <(echo "$1") <(etcdctl __completeNoDesc "$2" --command-timeout 60s "${@:3}" 2>/dev/null | xargs); }
for key in /app/a/1 /app/a/2 /app/b /app/system:admin '/app/$(reboot)' $'/app/x\n:0' /apple; do
    etcdctl put "$key" v
done
etcdctl user add ann:secret
etcdctl role add reader
etcdctl context add staging --endpoints "$URL0"

# Only the flag gives a completion more time, and its variable would conflict with it.
unset ETCDCTL_COMMAND_TIMEOUT
offers '/app/ /apple :6' get /app
offers '/app/a/ /app/b /app/system:admin :6' del --prefix /app/
offers '/app/b :4' put /app/b
offers ':0' put /app/b ''
offers 'ann :4' user get ''
offers 'reader :4' user grant-role ann r
offers 'm1 :4' member remove ''
offers 'staging :4' get --context ''
offers 'staging :4' context delete s
ETCDCTL_ENDPOINTS=$DEAD offers '/apple :4' get --context staging /appl

# The shell inserts nothing that rules out a key which cannot be offered.
for key in /a/prod '/a/old copy' /b/prod /b/हिन्दी /c/prod1 /c/prod2 $'/c/\xff' /d/prod '/d/prod copy' '$odd'; do
    etcdctl put "$key" v
done
for typed in /a/ /c/ /d/ ''; do offers ':4' del "$typed"; done
offers '/a/prod :4' del /a/p
offers '/c/prod1 /c/prod2 :4' del /c/p
offers '/b/prod /b/हिन्दी :4' del /b/

# It asks for no password, and gives up on a cluster that does not answer.
offers ':4' get --user ann /app
prints '^:4$' env ETCDCTL_ENDPOINTS=$DEAD etcdctl __complete get /app

source <(etcdctl completion bash)
compopt() { :; }
COMP_WORDS=(etcdctl get --command-timeout 60s /app/system : a) COMP_CWORD=6
__start_etcdctl || true
[[ ${COMPREPLY[*]} = admin ]]
