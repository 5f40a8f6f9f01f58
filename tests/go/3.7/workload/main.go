// Workload runs clients of etcd's Go library against one member. Its flow control, its retries and
// its shared watch streams differ from those of the tests' own client.
//
// The first argument names what the clients do. The program reports on standard error, and exits
// with status 1 at the first wrong result.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
)

// The time to live of leases, in seconds. The library renews them three times as often.
const ttl = 10

// The most concurrent grants of a client.
const grantsInFlight = 50

var (
	endpoint = flag.String("endpoint", "", "the member's client URL")
	clients  = flag.Int("clients", 1, "connections; for progress, watchers of one stream")
	rounds   = flag.Int("rounds", 1, "mixed: the rounds of each client")
	interval = flag.Duration("interval", 0, "mixed: the pause between rounds")
	leases   = flag.Int("leases", 0, "mixed: the leases that each client keeps alive")
	prefix   = flag.String("prefix", "", "stalled: the prefix of large values")
	revision = flag.Int64("revision", 0, "watch: the start revision")
	until    = flag.String("until", "", "watch: the value of the last put")
	ctx      = context.Background()
)

func main() {
	log.SetFlags(0)
	commands := map[string]func(){"mixed": mixed, "stalled": stalled, "watch": watch, "progress": progress}
	if len(os.Args) < 2 || commands[os.Args[1]] == nil {
		log.Fatal("usage: workload mixed|stalled|watch|progress FLAGS")
	}
	check(flag.CommandLine.Parse(os.Args[2:]))
	commands[os.Args[1]]()
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// The library also takes the dial timeout as its limit for the first renewal of a lease.
func connect() *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{*endpoint}, DialTimeout: ttl * time.Second, Logger: zap.NewNop()}
	return must(clientv3.New(config))
}

func parallel(count int, work func(int)) {
	var group sync.WaitGroup
	for number := range count {
		group.Go(func() { work(number) })
	}
	group.Wait()
}

// Latencies by operation.
type latencies struct {
	sync.Mutex
	samples map[string][]time.Duration
}

func (l *latencies) measure(operation string, work func()) {
	start := time.Now()
	work()
	elapsed := time.Since(start)
	l.Lock()
	defer l.Unlock()
	l.samples[operation] = append(l.samples[operation], elapsed)
}

func (l *latencies) String() string {
	var parts []string
	for _, operation := range []string{"put", "get", "watch", "lock"} {
		sorted := slices.Sorted(slices.Values(l.samples[operation]))
		at := func(percent int) time.Duration {
			return sorted[(len(sorted)-1)*percent/100].Round(10 * time.Microsecond)
		}
		parts = append(parts, fmt.Sprintf("%s p50 %v p99 %v", operation, at(50), at(99)))
	}
	return strings.Join(parts, "; ")
}

// Keeps leases alive, and meanwhile puts, gets, watches from old revisions and locks.
func mixed() {
	connections := make([]*clientv3.Client, *clients)
	granted := make([][]clientv3.LeaseID, *clients)
	parallel(*clients, func(number int) {
		connections[number] = connect()
		granted[number] = keepLeases(connections[number])
	})
	measured := &latencies{samples: map[string][]time.Duration{}}
	parallel(*clients, func(number int) {
		runRounds(connections[number], fmt.Sprintf("go/%d/%d", os.Getpid(), number), measured)
	})
	alive := map[clientv3.LeaseID]bool{}
	for _, lease := range must(connections[0].Leases(ctx)).Leases {
		alive[lease.ID] = true
	}
	for _, id := range slices.Concat(granted...) {
		if !alive[id] {
			log.Fatalf("lease %x has expired although it was kept alive", id)
		}
	}
	log.Print(measured)
}

func keepLeases(client *clientv3.Client) []clientv3.LeaseID {
	ids := make([]clientv3.LeaseID, *leases)
	parallel(grantsInFlight, func(first int) {
		for at := first; at < len(ids); at += grantsInFlight {
			ids[at] = must(client.Grant(ctx, ttl)).ID
			must(client.KeepAlive(ctx, ids[at]))
		}
	})
	return ids
}

func runRounds(client *clientv3.Client, key string, measured *latencies) {
	mutex := concurrency.NewMutex(must(concurrency.NewSession(client)), key+"/lock")
	var revisions []int64
	for range *rounds {
		var written int64
		measured.measure("put", func() { written = must(client.Put(ctx, key, "v")).Header.Revision })
		revisions = append(revisions[max(0, len(revisions)-10):], written)
		measured.measure("get", func() {
			if kvs := must(client.Get(ctx, key)).Kvs; len(kvs) != 1 || kvs[0].ModRevision != written {
				log.Fatalf("read %v after the put at revision %d", kvs, written)
			}
		})
		measured.measure("watch", func() { expectEvents(client, key, revisions) })
		measured.measure("lock", func() { check(mutex.Lock(ctx)) })
		check(mutex.Unlock(ctx))
		time.Sleep(*interval)
	}
}

func expectEvents(client *clientv3.Client, key string, revisions []int64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var seen []int64
	for response := range client.Watch(ctx, key, clientv3.WithRev(revisions[0])) {
		check(response.Err())
		for _, event := range response.Events {
			seen = append(seen, event.Kv.ModRevision)
		}
		if len(seen) >= len(revisions) {
			break
		}
	}
	if !slices.Equal(seen, revisions) {
		log.Fatalf("events at %v, puts at %v", seen, revisions)
	}
}

// Opens streams, reads only their first response, and waits until it is killed.
func stalled() {
	key, end := []byte(*prefix), []byte(clientv3.GetPrefixRangeEnd(*prefix))
	for range *clients {
		connection := connect().ActiveConnection()
		watcher := must(pb.NewWatchClient(connection).Watch(ctx))
		create := &pb.WatchCreateRequest{Key: key, RangeEnd: end, StartRevision: 1}
		check(watcher.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}))
		must(watcher.Recv())
		renewals := must(pb.NewLeaseClient(connection).LeaseKeepAlive(ctx))
		for id := range int64(100) {
			check(renewals.Send(&pb.LeaseKeepAliveRequest{ID: id}))
		}
		must(must(pb.NewKVClient(connection).RangeStream(ctx, &pb.RangeRequest{Key: key, RangeEnd: end})).Header())
		must(pb.NewMaintenanceClient(connection).Snapshot(ctx, &pb.SnapshotRequest{}))
	}
	log.Print("all streams are open")
	select {}
}

// Watches all keys, and expects every revision in order, or a compaction of the next one.
func watch() {
	last := *revision - 1
	responses := connect().Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithRev(*revision))
	log.Print("the watcher is created")
	for response := range responses {
		if response.CompactRevision > last+1 {
			return
		}
		check(response.Err())
		for at, event := range response.Events {
			isSameTxn := at > 0 && event.Kv.ModRevision == last
			if !isSameTxn && event.Kv.ModRevision != last+1 {
				log.Fatalf("revision %d follows revision %d", event.Kv.ModRevision, last)
			}
			last = event.Kv.ModRevision
			if string(event.Kv.Value) == *until {
				return
			}
		}
	}
	log.Fatal("the watch has ended")
}

// Waits until each watcher of one stream has had a progress notification.
func progress() {
	client := connect()
	parallel(*clients, func(number int) {
		response := <-client.Watch(ctx, fmt.Sprint(number), clientv3.WithProgressNotify())
		if !response.IsProgressNotify() {
			log.Fatalf("watcher %d got %v", number, response)
		}
	})
}
