// Relay sends the benchmark's requests to members through etcd's Go client, so that the benchmark
// describes its traffic only once.
//
// Each argument is the address of a member. Relay listens on a loopback port for each, and prints
// these addresses in one line. It exits when its standard input is closed.
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// The benchmark reads only the timestamp at the start of a watched value.
const timestampBytes = 8

func main() {
	log.SetFlags(0)
	var addresses []string
	for _, member := range os.Args[1:] {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		server, service := grpc.NewServer(), &relay{member: member, clients: map[string]*clientv3.Client{}}
		pb.RegisterKVServer(server, service)
		pb.RegisterWatchServer(server, service)
		go func() { log.Fatal(server.Serve(listener)) }()
		addresses = append(addresses, listener.Addr().String())
	}
	fmt.Println(strings.Join(addresses, " "))
	must(io.Copy(io.Discard, os.Stdin))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// A relay stands for one API server.
type relay struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	member  string
	mutex   sync.Mutex
	clients map[string]*clientv3.Client
}

// Returns the client for a key under /registry/RESOURCE/. An API server has one for each resource.
func (r *relay) client(key []byte) *clientv3.Client {
	resource, _, _ := strings.Cut(strings.TrimPrefix(string(key), "/registry/"), "/")
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.clients[resource] == nil {
		r.clients[resource] = must(clientv3.New(clientv3.Config{Endpoints: []string{r.member}, Logger: zap.NewNop()}))
	}
	return r.clients[resource]
}

func (r *relay) Range(ctx context.Context, request *pb.RangeRequest) (*pb.RangeResponse, error) {
	return clientv3.RetryKVClient(r.client(request.Key)).Range(ctx, request)
}

func (r *relay) Txn(ctx context.Context, request *pb.TxnRequest) (*pb.TxnResponse, error) {
	if len(request.Compare) == 0 {
		return nil, fmt.Errorf("a txn needs a comparison, whose key selects the client")
	}
	return clientv3.RetryKVClient(r.client(request.Compare[0].Key)).Txn(ctx, request)
}

// Watch serves one watcher: the first request creates it, and all others ask for progress.
func (r *relay) Watch(stream pb.Watch_WatchServer) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	ctx, create := stream.Context(), first.GetCreateRequest()
	options := []clientv3.OpOption{clientv3.WithRange(string(create.GetRangeEnd())), clientv3.WithCreatedNotify()}
	if create.GetPrevKv() {
		options = append(options, clientv3.WithPrevKV())
	}
	if create.GetProgressNotify() {
		options = append(options, clientv3.WithProgressNotify())
	}
	client := r.client(create.GetKey())
	responses := client.Watch(ctx, string(create.GetKey()), options...)
	go func() {
		for {
			if _, err := stream.Recv(); err != nil || client.RequestProgress(ctx) != nil {
				return
			}
		}
	}()
	for response := range responses {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			event.Kv.Value, event.PrevKv = event.Kv.Value[:min(len(event.Kv.Value), timestampBytes)], nil
		}
		if err := stream.Send(&pb.WatchResponse{Header: response.Header, Created: response.Created, Events: response.Events}); err != nil {
			return err
		}
	}
	return ctx.Err()
}
