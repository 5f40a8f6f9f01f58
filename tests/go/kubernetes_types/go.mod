// Pins the sources from which main.go generates the tables of etcd-kube.
// `go mod tidy` would remove them, because the program reads their files and imports none.
module etcd-tests/kubernetes_types

go 1.27.0

require (
	k8s.io/api v0.38.0
	k8s.io/apimachinery v0.38.0
)
