// Contender runs clients of etcd's Go library that contend for locks and elections at one member.
// It logs each event as a line of JSON on standard error, with timestamps of the machine's
// monotonic clock, which all processes share. Timestamps are conservative: a request's is taken
// before it is sent, and a response's after it has arrived.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
)

// The request timeout. It is longer than a member with a leader takes to respond.
const patience = 5 * time.Second

// The delay before a client retries after an error.
const afterFailure = 100 * time.Millisecond

// A logged event. Times are nanoseconds of the monotonic clock.
type event struct {
	What     string `json:"what"`
	Lease    int64  `json:"lease"`
	TTL      int64  `json:"ttl,omitempty"`
	By       string `json:"by,omitempty"`
	Queue    string `json:"queue,omitempty"`
	Key      string `json:"key,omitempty"`
	Revision int64  `json:"revision,omitempty"`
	Asked    int64  `json:"asked,omitempty"`
	At       int64  `json:"at"`
}

func now() int64 {
	var time unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &time); err != nil {
		panic(err)
	}
	return time.Nano()
}

func say(event event) {
	event.At = now()
	line, err := json.Marshal(event)
	if err != nil {
		panic(err)
	}
	// A single write keeps lines from interleaving.
	if _, err := os.Stderr.Write(append(line, '\n')); err != nil {
		os.Exit(1)
	}
}

// A keep-alive stream that logs each response with the time at which its request was sent.
type renewals struct {
	grpc.ClientStream
	mutex sync.Mutex
	asked []event
}

func noteRenewals(
	ctx context.Context, desc *grpc.StreamDesc, connection *grpc.ClientConn, method string,
	streamer grpc.Streamer, options ...grpc.CallOption,
) (grpc.ClientStream, error) {
	stream, err := streamer(ctx, desc, connection, method, options...)
	if err != nil || !strings.HasSuffix(method, "/LeaseKeepAlive") {
		return stream, err
	}
	return &renewals{ClientStream: stream}, nil
}

func (r *renewals) SendMsg(message any) error {
	if request, ok := message.(*pb.LeaseKeepAliveRequest); ok {
		r.mutex.Lock()
		r.asked = append(r.asked, event{Lease: request.ID, Asked: now()})
		r.mutex.Unlock()
	}
	return r.ClientStream.SendMsg(message)
}

func (r *renewals) RecvMsg(message any) error {
	if err := r.ClientStream.RecvMsg(message); err != nil {
		return err
	}
	answer := message.(*pb.LeaseKeepAliveResponse)
	r.mutex.Lock()
	defer r.mutex.Unlock()
	// Responses arrive in request order.
	if len(r.asked) == 0 || r.asked[0].Lease != answer.ID {
		say(event{What: "answered something else", Lease: answer.ID})
		return nil
	}
	renewal := r.asked[0]
	r.asked = r.asked[1:]
	if renewal.What = "renewed"; answer.TTL <= 0 {
		renewal.What = "gone"
	}
	say(renewal)
	return nil
}

type contender struct {
	endpoint         string
	queues           int
	shortest, ttls   int64
	hold, rest, wait time.Duration
}

func upTo(longest time.Duration) time.Duration {
	return time.Duration(rand.Int64N(int64(longest) + 1))
}

// Runs one client with one lease.
func (c *contender) visit() error {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{c.endpoint},
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(noteRenewals)},
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(client.Ctx(), patience)
	defer cancel()
	asked, ttl := now(), c.shortest+rand.Int64N(c.ttls)
	granted, err := client.Grant(ctx, ttl)
	if err != nil {
		return errors.Join(err, client.Close())
	}
	lease := granted.ID
	say(event{What: "granted", Lease: int64(lease), TTL: granted.TTL, Asked: asked})
	// Logged after the client is closed, when it can send no more requests.
	defer say(event{What: "left", Lease: int64(lease)})
	defer client.Close()
	session, err := concurrency.NewSession(
		client, concurrency.WithLease(lease), concurrency.WithTTL(int(ttl)))
	if err != nil {
		return err
	}
	for range 1 + rand.IntN(6) {
		if err := c.contend(session); err != nil {
			return err
		}
		select {
		case <-time.After(upTo(c.rest)):
		case <-session.Done():
			return nil
		}
	}
	if rand.IntN(2) == 0 {
		say(event{What: "revoking", Lease: int64(lease)})
		return session.Close()
	}
	return nil
}

// Acquires a lock or wins an election, holds it, and releases it. After an error it is unknown
// whether the key still exists or is about to be deleted, so the lease must not be reused.
func (c *contender) contend(session *concurrency.Session) error {
	queue := fmt.Sprintf("lock/%d", rand.IntN(c.queues))
	ctx, cancel := context.WithTimeout(session.Ctx(), upTo(c.wait))
	defer cancel()
	turn := event{What: "got", Lease: int64(session.Lease()), Queue: queue}
	var release func(context.Context) error
	if rand.IntN(2) == 0 {
		mutex := concurrency.NewMutex(session, queue)
		lock := mutex.Lock
		if rand.IntN(4) == 0 {
			lock = mutex.TryLock
		}
		if err := lock(ctx); errors.Is(err, concurrency.ErrLocked) {
			return nil
		} else if err != nil {
			return err
		}
		turn.By, release = "Mutex", mutex.Unlock
		turn.Key, turn.Revision = mutex.Key(), mutex.Header().Revision
	} else {
		election := concurrency.NewElection(session, queue)
		if err := election.Campaign(ctx, "go"); err != nil {
			return err
		}
		turn.By, release = "Election", election.Resign
		turn.Key, turn.Revision = election.Key(), election.Rev()
	}
	say(turn)
	select {
	case <-time.After(upTo(c.hold)):
	case <-session.Done():
		return nil
	}
	if rand.IntN(8) == 0 {
		// The client disconnects without releasing the lock.
		return errors.New("it leaves")
	}
	say(event{What: "releasing", Lease: turn.Lease, Key: turn.Key})
	ctx, cancel = context.WithTimeout(session.Ctx(), patience)
	defer cancel()
	return release(ctx)
}

func main() {
	var c contender
	flag.StringVar(&c.endpoint, "endpoint", "", "the member's client URL")
	clients := flag.Int("clients", 1, "how many clients")
	flag.IntVar(&c.queues, "queues", 1, "for how many locks they contend")
	flag.Int64Var(&c.shortest, "shortest-ttl", 2, "of their leases, in seconds")
	longest := flag.Int64("longest-ttl", 2, "of their leases, in seconds")
	flag.DurationVar(&c.hold, "hold", time.Second, "the longest that one keeps a lock")
	flag.DurationVar(&c.rest, "rest", time.Second, "the longest that one rests between two turns")
	flag.DurationVar(&c.wait, "wait", time.Second, "the longest that one waits for a turn")
	flag.Parse()
	c.ttls = *longest - c.shortest + 1

	var all sync.WaitGroup
	for range *clients {
		all.Go(func() {
			for {
				if err := c.visit(); err != nil {
					time.Sleep(afterFailure)
				}
			}
		})
	}
	all.Wait()
}
