package robustness

import (
	"context"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"go.etcd.io/etcd/tests/v3/framework/e2e"
	"go.etcd.io/etcd/tests/v3/robustness/failpoint"
	"go.etcd.io/etcd/tests/v3/robustness/identity"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/scenarios"
)

// TestWithoutGofail runs the suite's scenarios with the faults that need no hooks in etcd's Go code.
func TestWithoutGofail(t *testing.T) {
	testRunner.BeforeTest(t)
	e2e.BinPath.Etcd = os.Getenv("SERVER_UNDER_TEST")
	needsGofail := func(scenario scenarios.TestScenario) bool { return scenario.Cluster.GoFailEnabled }
	regressions := slices.DeleteFunc(scenarios.Regression(t), needsGofail)
	for _, scenario := range slices.Concat(scenarios.Exploratory(t), regressions) {
		t.Run(scenario.Name, func(t *testing.T) {
			logger := zaptest.NewLogger(t)
			scenario.Cluster.Logger = logger
			scenario.Cluster.GoFailEnabled = false
			// A busy machine misses this rate. raft_log.go demands a number of requests instead.
			scenario.Profile.KeyValue.MinimalQPS = 0
			cluster, err := e2e.NewEtcdProcessCluster(t.Context(), t, e2e.WithConfig(&scenario.Cluster))
			require.NoError(t, err)
			defer forcestopCluster(cluster)
			if scenario.Failpoint == nil {
				scenario.Failpoint, err = failpoint.PickRandom(cluster, scenario.Profile)
				require.NoError(t, err)
			}
			if scenario.Failpoint == failpoint.BlackholeUntilSnapshot {
				scenario.Failpoint = pausedBlackhole{scenario.Failpoint}
			}
			testRobustness(t.Context(), t, logger, scenario, cluster)
		})
	}
}

// pausedBlackhole replaces the fault that waits until a member has fallen behind. The suite's proxy
// blocks only the connections to a member, and this server keeps up through those that the member
// has opened itself. So the member is also paused.
type pausedBlackhole struct{ failpoint.Failpoint }

// The leader keeps the log for a follower until it considers the connection lost.
const pause = 5 * time.Second

func (pausedBlackhole) Name() string { return "pausedBlackhole" }

func (pausedBlackhole) Inject(_ context.Context, _ *testing.T, _ *zap.Logger, cluster *e2e.EtcdProcessCluster, _ time.Time, _ identity.Provider) ([]report.ClientReport, error) {
	member := cluster.Procs[rand.IntN(len(cluster.Procs))]
	proxy := member.PeerProxy()
	proxy.BlackholeTx()
	proxy.BlackholeRx()
	defer proxy.UnblackholeTx()
	defer proxy.UnblackholeRx()
	if err := member.Pause(); err != nil {
		return nil, err
	}
	time.Sleep(pause)
	return nil, member.Resume()
}
