// Honest makes a load of ordinary clients from a seed, and runs it against one member.
//
// Some clients read slowly or not at all until all others have finished, so a call that waits for
// their network times out. The program exits with status 1 at the first call that fails.
package main

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"log"
	"math"
	"math/rand"
	"net"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
)

var (
	endpoint  = flag.String("endpoint", "", "the member's client URL")
	seed      = flag.Int64("seed", 0, "chooses the load")
	percent   = flag.Int("percent", 100, "scales the numbers of clients and bytes")
	maxValue  = flag.Int("max-value", 1_500_000, "the longest value")
	passwords = flag.Bool("passwords", false, "enables authentication")
	compress  = flag.Bool("gzip", false, "compresses requests")
	ctx       context.Context
	user      string
	// Closed when the fast clients have finished.
	released = make(chan struct{})
)

// An actor prepares its data and chooses its numbers, and returns the load itself.
type actor func(r *rand.Rand, prefix string) (description string, run func())

func main() {
	log.SetFlags(0)
	flag.Parse()
	var cancel func()
	ctx, cancel = context.WithTimeout(context.Background(), 170*time.Second)
	defer cancel()
	time.AfterFunc(180*time.Second, func() { log.Fatal("the load hangs outside of a call") })
	if *passwords {
		root := dial(*endpoint)
		must(root.UserAdd(ctx, "root", "secret"))
		must(root.UserGrantRole(ctx, "root", "root"))
		must(root.AuthEnable(ctx))
		user = "root"
	}
	r := rand.New(rand.NewSource(*seed))
	choose := func(kind string, count int, actors ...actor) (loads []func()) {
		for i := range count {
			description, run := actors[r.Intn(len(actors))](r, fmt.Sprintf("/%s%d/", kind, i))
			log.Printf("%s: %s", kind, description)
			loads = append(loads, run)
		}
		return loads
	}
	fast := choose("fast", 1+r.Intn(3), burst, burst, agents, streams, lists, deletion(direct))
	slow := choose("slow", r.Intn(3), deletion(throttled), slowList, slowSnapshot)
	var all sync.WaitGroup
	for _, run := range slow {
		all.Go(run)
	}
	throttling.Wait()
	parallel(len(fast), func(i int) { fast[i]() })
	close(released)
	all.Wait()
}

// Writes at once, as puts or as txns of Kubernetes.
func burst(r *rand.Rand, prefix string) (string, func()) {
	size := between(r, 10, *maxValue)
	count := scaled(min(between(r, 10_000_000, 100_000_000)/size, 10_000))
	clients, value, asTxn := pool(1+r.Intn(3)), random(r, size), r.Intn(2) == 0
	return fmt.Sprintf("%d writes of %d bytes", count, size), func() {
		parallel(count, func(i int) {
			client, key := clients[i%len(clients)], fmt.Sprint(prefix, i)
			if !asTxn {
				must(client.Put(ctx, key, value))
				return
			}
			isNew := clientv3.Compare(clientv3.ModRevision(key), "=", 0)
			must(client.Txn(ctx).If(isNew).Then(clientv3.OpPut(key, value)).Commit())
		})
	}
}

// Each has a connection, a lease and a watch.
func agents(r *rand.Rand, prefix string) (string, func()) {
	count := scaled(between(r, 100, 1200))
	return fmt.Sprintf("%d agents", count), func() {
		clients, leases := make([]*clientv3.Client, count), make([]clientv3.LeaseID, count)
		watches := make([]clientv3.WatchChan, count)
		parallel(count, func(i int) {
			clients[i] = dial(*endpoint)
			leases[i] = must(clients[i].Grant(ctx, 120)).ID
			must(clients[i].KeepAlive(ctx, leases[i]))
			must(clients[i].Put(ctx, fmt.Sprint(prefix, i), "up", clientv3.WithLease(leases[i])))
			watches[i] = watch(ctx, clients[i], prefix+"config")
		})
		must(clients[0].Put(ctx, prefix+"config", "new"))
		parallel(count, func(i int) {
			receive(watches[i], 1)
			must(clients[i].KeepAliveOnce(ctx, leases[i]))
		})
	}
}

// One client has a stream for each watch, since their metadata differ.
func streams(r *rand.Rand, prefix string) (string, func()) {
	count, client := scaled(between(r, 500, 5000)), dial(*endpoint)
	return fmt.Sprintf("%d watch streams", count), func() {
		watches := make([]clientv3.WatchChan, count)
		parallel(count, func(i int) {
			own := metadata.AppendToOutgoingContext(ctx, "trace", fmt.Sprint(i))
			watches[i] = watch(own, client, prefix)
		})
		must(client.Put(ctx, prefix, "v"))
		parallel(count, func(i int) { receive(watches[i], 1) })
	}
}

func lists(r *rand.Rand, prefix string) (string, func()) {
	keys, size := fill(r, prefix)
	count, clients := scaled(between(r, 1, 30)), pool(1+r.Intn(3))
	options := [][]clientv3.OpOption{
		{}, {clientv3.WithLimit(500)}, {clientv3.WithKeysOnly()},
		{clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortDescend)},
	}
	return fmt.Sprintf("%d lists of %d keys of %d bytes", count, keys, size), func() {
		parallel(count, func(i int) {
			own := append([]clientv3.OpOption{clientv3.WithPrefix()}, options[i%len(options)]...)
			expect(int(must(clients[i%len(clients)].Get(ctx, prefix, own...)).Count), keys)
		})
	}
}

// A large delete under watchers that want the previous values.
func deletion(connect func() *clientv3.Client) actor {
	return func(r *rand.Rand, prefix string) (string, func()) {
		keys, size := fill(r, prefix)
		options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithPrevKV()}
		watches := make([]clientv3.WatchChan, 1+r.Intn(3))
		for i := range watches {
			fragments := []clientv3.OpOption{clientv3.WithFragment()}[:r.Intn(2)]
			watches[i] = watch(ctx, connect(), prefix, append(fragments, options...)...)
		}
		client, own := dial(*endpoint), options[:1+r.Intn(2)]
		return fmt.Sprintf("%d watchers of a delete of %d keys of %d bytes", len(watches), keys, size), func() {
			must(client.Delete(ctx, prefix, own...))
			parallel(len(watches), func(i int) {
				for _, event := range receive(watches[i], keys) {
					expect(len(event.PrevKv.Value), size)
				}
			})
		}
	}
}

func slowList(r *rand.Rand, prefix string) (string, func()) {
	keys, size := fill(r, prefix)
	client := throttled()
	return fmt.Sprintf("a list of %d keys of %d bytes", keys, size), func() {
		expect(len(must(client.Get(ctx, prefix, clientv3.WithPrefix())).Kvs), keys)
	}
}

func slowSnapshot(r *rand.Rand, prefix string) (string, func()) {
	keys, size := fill(r, prefix)
	client := throttled()
	return fmt.Sprintf("a snapshot with %d keys of %d bytes", keys, size), func() {
		must(io.Copy(io.Discard, must(client.SnapshotWithVersion(ctx)).Snapshot))
	}
}

// Puts at least a megabyte, and returns the number of keys and the length of their values.
func fill(r *rand.Rand, prefix string) (keys, size int) {
	size = between(r, 200, 1_000_000)
	keys = max(scaled(min(between(r, 4_000_000, 60_000_000)/size, 30_000)), 1_000_000/size+1)
	client, value, perTxn := dial(*endpoint), random(r, size), min(128, 1_000_000/size)
	for first := 0; first < keys; first += perTxn {
		var puts []clientv3.Op
		for i := first; i < min(first+perTxn, keys); i++ {
			if *compress {
				// Equal values would shrink to less than a throttled client waits for.
				value = random(rand.New(rand.NewSource(int64(i))), size)
			}
			puts = append(puts, clientv3.OpPut(fmt.Sprint(prefix, i), value))
		}
		must(client.Txn(ctx).Then(puts...).Commit())
	}
	return keys, size
}

func watch(ctx context.Context, client *clientv3.Client, key string, options ...clientv3.OpOption) clientv3.WatchChan {
	responses := client.Watch(ctx, key, append(options, clientv3.WithCreatedNotify())...)
	if first := <-responses; !first.Created || first.Canceled {
		log.Fatal("no watcher: ", first.Err())
	}
	return responses
}

func receive(responses clientv3.WatchChan, count int) (events []*clientv3.Event) {
	for len(events) < count {
		response, isOpen := <-responses
		if !isOpen || response.Canceled {
			log.Fatalf("a watch has ended after %d of %d events: %v", len(events), count, response.Err())
		}
		events = append(events, response.Events...)
	}
	return events
}

func direct() *clientv3.Client { return dial(*endpoint) }

// Counts the throttled clients that have not received their first part yet.
var throttling sync.WaitGroup
var throttledClients int64

// A client behind a link that pauses or trickles after 200 KB, until the fast clients have finished.
func throttled() *clientv3.Client {
	scheme, address, _ := strings.Cut(*endpoint, "://")
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	throttledClients++
	delay := []time.Duration{time.Hour, 20 * time.Millisecond}[(*seed+throttledClients)&1]
	throttling.Add(1)
	go func() {
		client, member := must(listener.Accept()), must(net.Dial("tcp", address))
		go io.Copy(member, client)
		must(io.CopyN(client, member, 200_000))
		throttling.Done()
		for {
			select {
			case <-time.After(delay):
				must(io.CopyN(client, member, 1000))
			case <-released:
				must(io.Copy(client, member))
				log.Fatal("the member has closed the connection of a slow client")
			}
		}
	}()
	return dial(scheme + "://" + listener.Addr().String())
}

func dial(url string) *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{url}, Logger: zap.NewNop(), MaxCallSendMsgSize: math.MaxInt32}
	if user != "" {
		config.Username, config.Password = user, "secret"
	}
	if strings.HasPrefix(url, "https") {
		config.TLS = &tls.Config{InsecureSkipVerify: true}
	}
	if *compress {
		config.DialOptions = []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.UseCompressor(gzip.Name))}
	}
	return must(clientv3.New(config))
}

func pool(count int) []*clientv3.Client {
	clients := make([]*clientv3.Client, count)
	parallel(count, func(i int) { clients[i] = direct() })
	return clients
}

// A number whose logarithm is uniform.
func between(r *rand.Rand, least, most int) int {
	return int(float64(least) * math.Pow(float64(most)/float64(least), r.Float64()))
}

func scaled(count int) int { return max(count**percent/100, 1) }

func random(r *rand.Rand, size int) string {
	value := make([]byte, size)
	r.Read(value)
	return string(value)
}

func parallel(count int, run func(int)) {
	var all sync.WaitGroup
	for i := range count {
		all.Go(func() { run(i) })
	}
	all.Wait()
}

func expect(got, wanted int) {
	if got != wanted {
		log.Fatalf("got %d instead of %d", got, wanted)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal("a call has failed: ", err)
	}
	return value
}
