// Makes Kubernetes' tests run as a user with a keyspace, and gives that user a neighbour.

package testserver

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

var (
	inKeyspace   = flag.Bool("keyspace", false, "run as a user with a keyspace")
	hasNeighbour = flag.Bool("neighbour", false, "with -keyspace: another tenant writes the same key names")
)

const (
	password = "secret"
	// The neighbour's keyspace begins where the tenant's ends.
	tenants = `users:
  tenant: {keyspace: /clusters/1/, password-file: %[1]q}
  neighbour: {keyspace: /clusters/10, password-file: %[1]q}
`
	// The neighbour deletes all its keys after so many puts.
	putsPerDelete = 16
	turnTimeout   = time.Minute
	// A turn delays a write, and one test has three seconds for 100 writes.
	minTimeLeft = 2500 * time.Millisecond
)

// hostTenant enables authentication, creates the keyspaces, and returns the tenant's configuration.
func hostTenant(t T, config clientv3.Config) clientv3.Config {
	passwordFile := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(passwordFile, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	etcdctl := func(input string, arguments ...string) {
		program := filepath.Join(filepath.Dir(os.Getenv("SERVER_UNDER_TEST")), "etcdctl")
		command := exec.Command(program, arguments...)
		command.Args = append(command.Args, "--endpoints="+config.Endpoints[0], "--dial-timeout=1m", "--command-timeout=1m")
		command.Stdin = strings.NewReader(input)
		if output, err := command.CombinedOutput(); err != nil {
			t.Fatal(arguments, err, string(output))
		}
	}
	etcdctl("", "user", "add", "root:"+password)
	etcdctl("", "auth", "enable")
	etcdctl(fmt.Sprintf(tenants, passwordFile), "tenant", "apply", "-", "--user=root:"+password)
	// xtask counts these lines.
	t.Logf("created a keyspace")

	config.Password = password
	if *hasNeighbour {
		config.DialOptions = append(config.DialOptions, grpc.WithChainUnaryInterceptor(newNeighbour(t, config).intercept))
	}
	config.Username = "tenant"
	return config
}

// A neighbour acts just before each write of the tenant, which leaves gaps between the tenant's
// revisions. It acts at no other time, since many tests expect a list to have the revision of their
// last write.
type neighbour struct {
	t      T
	client *clientv3.Client
	// Guards puts, and keeps the compactions in order.
	mutex sync.Mutex
	puts  int
}

func newNeighbour(t T, config clientv3.Config) *neighbour {
	config.Username = "neighbour"
	client, err := clientv3.New(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return &neighbour{t: t, client: client}
}

func (n *neighbour) intercept(ctx context.Context, method string, request, reply any, connection *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	key := writtenKey(request)
	if deadline, hasDeadline := ctx.Deadline(); hasDeadline && time.Until(deadline) < minTimeLeft {
		key = nil
	}
	if txn, isTxn := request.(*pb.TxnRequest); isTxn && key != nil {
		var probe pb.TxnResponse
		if invoke(ctx, method, &pb.TxnRequest{Compare: txn.Compare}, &probe, connection, options...) != nil || !probe.Succeeded {
			key = nil
		}
	}
	if key != nil {
		// A test's goroutines may still write after its cleanup has closed the client.
		if err := n.takeTurn(string(key)); err != nil && n.client.Ctx().Err() == nil {
			n.t.Errorf("a call of the neighbour has failed: %v", err)
		}
	}
	return invoke(ctx, method, request, reply, connection, options...)
}

// takeTurn puts a value that no test can decode, and compacts all of the neighbour's history.
func (n *neighbour) takeTurn(key string) error {
	n.mutex.Lock()
	defer n.mutex.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), turnTimeout)
	defer cancel()
	n.puts++
	if n.puts%putsPerDelete == 0 {
		if _, err := n.client.Delete(ctx, "", clientv3.WithPrefix()); err != nil {
			return err
		}
	}
	put, err := n.client.Put(ctx, key, "the neighbour's value")
	if err != nil {
		return err
	}
	_, err = n.client.Compact(ctx, put.Header.Revision)
	return err
}

// writtenKey returns the first key that a request is meant to put or delete, or nil.
func writtenKey(request any) []byte {
	switch request := request.(type) {
	case *pb.PutRequest:
		return request.GetKey()
	case *pb.DeleteRangeRequest:
		return request.GetKey()
	case *pb.TxnRequest:
		for _, operation := range request.Success {
			if key := writtenKey(operation.GetRequestPut()); key != nil {
				return key
			}
			if key := writtenKey(operation.GetRequestDeleteRange()); key != nil {
				return key
			}
		}
	}
	return nil
}
