// The newest etcd 3.5, whose data directories are taken over.
module etcd-tests/etcd-3.5

go 1.26.0

require go.etcd.io/etcd/server/v3 v3.5.36

// The versions that etcd 3.7 beside it is built with, so that each package is compiled once. Raft and
// bbolt, which write the files, stay those of the release.
require (
	github.com/prometheus/client_golang v1.23.2
	github.com/prometheus/common v0.67.5
	github.com/sirupsen/logrus v1.9.4
	github.com/spf13/cobra v1.10.2
	github.com/spf13/pflag v1.0.10
	go.uber.org/multierr v1.11.0
	go.uber.org/zap v1.27.1
	golang.org/x/net v0.62.0
	google.golang.org/protobuf v1.36.12
	sigs.k8s.io/yaml v1.6.0
)
