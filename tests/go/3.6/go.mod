// The newest etcd 3.6, whose data directories are taken over.
module etcd-tests/etcd-3.6

go 1.26.0

require go.etcd.io/etcd/server/v3 v3.6.17

// The versions that etcd 3.7 beside it is built with, so that each package is compiled once. Raft and
// bbolt, which write the files, stay those of the release.
require (
	github.com/prometheus/client_golang v1.23.2
	github.com/prometheus/common v0.67.5
	go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc v0.68.0
	go.uber.org/zap v1.27.1
	google.golang.org/protobuf v1.36.12
	sigs.k8s.io/yaml v1.6.0
)
