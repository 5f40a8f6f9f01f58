// Makes Kubernetes' tests start the program $SERVER_UNDER_TEST instead of an embedded etcd.

package testserver

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"k8s.io/apimachinery/pkg/util/wait"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

// RunEtcd starts one member, which ends with the test, and returns its client.
func RunEtcd(t T, tweaks ...func(*embed.Config)) *kubernetes.Client {
	t.Helper()
	autoPortLock.Lock()
	defer autoPortLock.Unlock()
	config := newTestConfig(t)
	for _, tweak := range tweaks {
		tweak(config)
	}
	startServer(t, config)
	// xtask counts these lines.
	t.Logf("started the server under test")

	tls, err := config.ClientTLSInfo.ClientConfig()
	if err != nil {
		t.Fatal(err)
	}
	endpoints := []string{config.AdvertiseClientUrls[0].String()}
	clientConfig := clientv3.Config{TLS: tls, Endpoints: endpoints, DialTimeout: 10 * time.Second, Logger: zap.NewNop()}
	if *inKeyspace {
		clientConfig = hostTenant(t, clientConfig)
	}
	client, err := kubernetes.New(clientConfig)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	recorder := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV = storagetesting.NewKVRecorder(client.KV, recorder)
	client.Kubernetes = recorder
	return client
}

// startServer returns once the server is ready. The test fails if the server exits or panics.
func startServer(t T, config *embed.Config) {
	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	logged := func() string {
		text, _ := os.ReadFile(log.Name())
		return string(text)
	}
	server := exec.Command(os.Getenv("SERVER_UNDER_TEST"), serverFlags(config)...)
	server.Stderr = log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
		if server.ProcessState.Sys().(syscall.WaitStatus).Signal() != syscall.SIGKILL || strings.Contains(logged(), "panicked") {
			t.Errorf("the server exited or panicked: %v", server.ProcessState)
		}
		if t.Failed() {
			t.Logf("the server's log:\n%s", logged())
		}
	})
	isReady := func(context.Context) (bool, error) {
		return strings.Contains(logged(), "ready to serve client requests"), nil
	}
	if err := wait.PollUntilContextTimeout(context.Background(), 20*time.Millisecond, time.Minute, false, isReady); err != nil {
		t.Fatal("the server is not ready: ", err)
	}
}

// serverFlags covers the fields that the tests set.
func serverFlags(config *embed.Config) []string {
	flags := []string{
		"--data-dir=" + config.Dir,
		"--initial-cluster=" + config.InitialCluster,
		"--listen-client-urls=" + config.ListenClientUrls[0].String(),
		"--advertise-client-urls=" + config.AdvertiseClientUrls[0].String(),
		"--listen-peer-urls=" + config.ListenPeerUrls[0].String(),
		"--initial-advertise-peer-urls=" + config.AdvertisePeerUrls[0].String(),
		fmt.Sprint("--unsafe-no-fsync=", config.UnsafeNoFsync),
		fmt.Sprint("--quota-backend-bytes=", config.QuotaBackendBytes),
		fmt.Sprint("--watch-progress-notify-interval=", config.WatchProgressNotifyInterval),
		fmt.Sprint("--max-request-bytes=", config.MaxRequestBytes),
	}
	if *inKeyspace {
		flags = append(flags, "--auto-compaction-retention=1h", "--bcrypt-cost=4")
	}
	if tls := config.ClientTLSInfo; !tls.Empty() {
		flags = append(flags, "--cert-file="+tls.CertFile, "--key-file="+tls.KeyFile, "--trusted-ca-file="+tls.TrustedCAFile)
	}
	return flags
}
