// Steady keeps one client of etcd's Go library busy on all members, and retries nothing itself.
//
// It reports on standard error: "failed OPERATION at ADDRESS: ERROR" for each error, and "step" with
// its totals after each SIGUSR1, once all members, workers and watchers have gone on. It exits with
// status 1 at a wrong result.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

const (
	// The time to live of sessions, in seconds.
	ttl = 60
	// The pause between the calls of a worker.
	pause = 40 * time.Millisecond
	// Far longer than any server waits.
	timeout = time.Minute
)

var (
	endpoints = flag.String("endpoints", "", "the client URLs of all members")
	ca        = flag.String("cacert", "", "the trusted CA, for TLS")
	cert      = flag.String("cert", "", "the client's certificate")
	key       = flag.String("key", "", "its key")
	password  = flag.String("password", "", "the password of root")

	client *clientv3.Client
	// The calls that each worker has completed.
	rounds []*atomic.Int64
	// The last revision that each watcher has seen.
	watched [2]atomic.Int64
	// The addresses that have answered a call since the last step.
	answered sync.Map
	// The number of workers that hold the lock.
	holders atomic.Int64

	totals struct {
		sync.Mutex
		calls, failures int
		slowest         time.Duration
		// The operation of the slowest call.
		operation string
	}
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	steps := make(chan os.Signal, 1)
	signal.Notify(steps, syscall.SIGUSR1)
	client = connect()
	start := must(client.Put(context.Background(), "start", "")).Header.Revision
	for number, ctx := range []context.Context{context.Background(), clientv3.WithRequireLeader(context.Background())} {
		watched[number].Store(start)
		go watchAll(ctx, &watched[number])
		startWorkers(ctx, fmt.Sprint("worker/", number), start)
	}
	for number := 0; ; number++ {
		waitForProgress()
		totals.Lock()
		log.Printf("step %d: %d calls, %d failures, the slowest was a %s of %v", number, totals.calls, totals.failures, totals.operation, totals.slowest.Round(time.Millisecond))
		totals.Unlock()
		<-steps
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func connect() *clientv3.Client {
	config := clientv3.Config{
		Endpoints:   strings.Split(*endpoints, ","),
		DialTimeout: ttl * time.Second,
		DialOptions: []grpc.DialOption{grpc.WithChainUnaryInterceptor(recordAddress)},
		Logger:      zap.NewNop(),
	}
	if *ca != "" {
		config.TLS = must(transport.TLSInfo{TrustedCAFile: *ca, CertFile: *cert, KeyFile: *key}.ClientConfig())
	}
	if *password != "" {
		config.Username, config.Password = "root", *password
	}
	return must(clientv3.New(config))
}

// The context key of a *string: the address at which the last attempt of a call has failed.
type failedAt struct{}

// Runs inside the library's own retries.
func recordAddress(ctx context.Context, method string, request, reply any, connection *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
	var member peer.Peer
	err := invoke(ctx, method, request, reply, connection, append(options, grpc.Peer(&member))...)
	address := "none"
	if err == nil {
		answered.Store(member.Addr.String(), true)
	} else if member.Addr != nil {
		address = member.Addr.String()
	}
	if last, ok := ctx.Value(failedAt{}).(*string); ok {
		*last = address
	}
	return err
}

func fail(operation, address string, err error) {
	totals.Lock()
	defer totals.Unlock()
	totals.failures++
	log.Printf("failed %s at %s: %v", operation, address, err)
}

// Runs one call of the library, and returns whether it has succeeded.
func call(ctx context.Context, operation string, work func(context.Context) error) bool {
	address, start := "none", time.Now()
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, failedAt{}, &address), timeout)
	defer cancel()
	err := work(ctx)
	if err != nil {
		fail(operation, address, err)
	}
	totals.Lock()
	defer totals.Unlock()
	totals.calls++
	if took := time.Since(start); took > totals.slowest {
		totals.slowest, totals.operation = took, operation
	}
	return err == nil
}

// Repeats work for ever, with a text that is new each time.
func repeat(work func(unique string)) {
	done, worker := new(atomic.Int64), len(rounds)
	rounds = append(rounds, done)
	go func() {
		for ; ; done.Add(1) {
			work(fmt.Sprint(worker, "/", done.Load()))
			time.Sleep(pause)
		}
	}()
}

func only[T any](_ T, err error) error { return err }

func startWorkers(ctx context.Context, key string, start int64) {
	each := func(operation string, work func(context.Context, string) error) {
		repeat(func(unique string) {
			call(ctx, operation, func(ctx context.Context) error { return work(ctx, unique) })
		})
	}
	each("put", func(ctx context.Context, unique string) error { return only(client.Put(ctx, key, unique)) })
	each("txn", func(ctx context.Context, unique string) error {
		return only(client.Txn(ctx).If(clientv3.Compare(clientv3.Version("start"), ">", 0)).Then(clientv3.OpPut(key, unique)).Commit())
	})
	each("get", func(ctx context.Context, _ string) error { return only(client.Get(ctx, key)) })
	// Each watcher has a stream of its own, for which the library logs in.
	each("new-watch", func(ctx context.Context, _ string) error {
		watcher := clientv3.NewWatcher(client)
		defer watcher.Close()
		response := <-watcher.Watch(ctx, "start", clientv3.WithRev(start), clientv3.WithCreatedNotify())
		if !response.Created {
			return fmt.Errorf("the watch was not created: %v", response.Err())
		}
		return response.Err()
	})
	session := must(concurrency.NewSession(client, concurrency.WithTTL(ttl), concurrency.WithContext(ctx)))
	go func() {
		<-session.Done()
		fail("session", "none", errors.New("it has ended"))
	}()
	each("renewal", func(ctx context.Context, _ string) error { return only(client.KeepAliveOnce(ctx, session.Lease())) })
	mutex := concurrency.NewMutex(session, "lock")
	repeat(func(string) {
		if call(ctx, "lock", mutex.Lock) {
			if holders.Add(1) > 1 {
				log.Fatal("the lock has two holders")
			}
			time.Sleep(pause)
			holders.Add(-1)
			call(ctx, "unlock", mutex.Unlock)
		}
	})
}

// Expects each revision in order, and each value once. A lost watch is reported, and replaced.
func watchAll(ctx context.Context, last *atomic.Int64) {
	values := map[string]bool{}
	for ; ; time.Sleep(pause) {
		var err error
		for response := range client.Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(last.Load()+1)) {
			err = response.Err()
			for _, event := range response.Events {
				value := string(event.Kv.Value)
				if values[value] || event.Kv.ModRevision != last.Add(1) {
					log.Fatalf("%v is repeated, or not revision %d", event, last.Load())
				}
				values[value] = value != ""
			}
		}
		fail("watch", "none", fmt.Errorf("its channel was closed: %v", err))
	}
}

// Waits until the client uses all members, and all that began before has ended.
func waitForProgress() {
	waitUntil := func(condition func() bool) {
		for !condition() {
			time.Sleep(pause)
		}
	}
	answered.Clear()
	for _, url := range client.Endpoints() {
		_, address, _ := strings.Cut(url, "://")
		waitUntil(func() bool { _, ok := answered.Load(address); return ok })
	}
	var before []int64
	for _, done := range rounds {
		before = append(before, done.Load())
	}
	for worker, done := range rounds {
		waitUntil(func() bool { return done.Load() > before[worker]+1 })
	}
	revision := must(client.Get(context.Background(), "start")).Header.Revision
	waitUntil(func() bool { return min(watched[0].Load(), watched[1].Load()) >= revision })
}
