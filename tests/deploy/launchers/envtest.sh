# controller-runtime's envtest, with a real kube-apiserver. It has one member and no restore.
say envtest
# kube-apiserver takes its address from the default route.
ip route add default via 10.0.0.3
mkdir envtest
envtest() {
  TMPDIR=$PWD/envtest XDG_CACHE_HOME=$PWD/envtest TEST_ASSET_ETCD=$(command -v etcd) \
    TEST_ASSET_KUBE_APISERVER=$(command -v kube-apiserver) TEST_ASSET_KUBECTL=$(command -v kubectl) \
    KUBEBUILDER_ATTACH_CONTROL_PLANE_OUTPUT=true envtest-check "$@" 2>> envtest.log
}

prints "created hello" envtest --starts 1
# envtest passes this flag only if it finds it in the output of --help.
grep '"unsafe-no-fsync":true' envtest.log

say "envtest: restart on other ports"
prints $'created hello\nfound hello' envtest --starts 2 --data-dir "$PWD/envtest.etcd"
[ -d envtest.etcd/member/state ]
