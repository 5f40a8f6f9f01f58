// Command driver runs the commands of tests/clients/README.md with etcd's Go client 3.5.0.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

type driver struct {
	client   *clientv3.Client
	session  *concurrency.Session
	mutex    *concurrency.Mutex
	election *concurrency.Election
}

func main() {
	var d driver
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if result, err := d.run(context.Background(), strings.Fields(lines.Text())); err != nil {
			fmt.Printf("error %q\n", err)
		} else {
			fmt.Println("ok", result)
		}
	}
}

func (d *driver) run(ctx context.Context, words []string) (result string, err error) {
	switch words[0] {
	case "connect":
		d.client, err = connect(words[1:])
	case "put":
		_, err = d.client.Put(ctx, words[1], words[2])
	case "get":
		return d.get(ctx, words[1])
	case "watch":
		err = d.watch(ctx, words[1], words[2])
	case "session":
		err = d.startSession(words[1])
	case "attach":
		_, err = d.client.Put(ctx, words[1], "", clientv3.WithLease(d.session.Lease()))
	case "lock":
		d.mutex = concurrency.NewMutex(d.session, words[1])
		err = d.mutex.Lock(ctx)
	case "unlock":
		err = d.mutex.Unlock(ctx)
	case "campaign":
		d.election = concurrency.NewElection(d.session, words[1])
		err = d.election.Campaign(ctx, words[2])
	case "resign":
		err = d.election.Resign(ctx)
	case "observe":
		go func() {
			for leader := range concurrency.NewElection(d.session, words[1]).Observe(ctx) {
				fmt.Println("leader", string(leader.Kvs[0].Value))
			}
		}()
	default:
		panic("unknown command " + words[0])
	}
	return "", err
}

func connect(endpoints []string) (*clientv3.Client, error) {
	config := clientv3.Config{
		Endpoints: endpoints,
		Username:  os.Getenv("DRIVER_USER"),
		Password:  os.Getenv("DRIVER_PASSWORD"),
	}
	if ca := os.Getenv("DRIVER_CA"); ca != "" {
		files := transport.TLSInfo{
			TrustedCAFile: ca,
			CertFile:      os.Getenv("DRIVER_CERTIFICATE"),
			KeyFile:       os.Getenv("DRIVER_KEY"),
		}
		var err error
		if config.TLS, err = files.ClientConfig(); err != nil {
			return nil, err
		}
	}
	return clientv3.New(config)
}

func (d *driver) get(ctx context.Context, key string) (string, error) {
	response, err := d.client.Get(ctx, key)
	if err != nil || len(response.Kvs) == 0 {
		return "", err
	}
	return string(response.Kvs[0].Value), nil
}

// The library resumes the watch.
func (d *driver) watch(ctx context.Context, prefix, start string) error {
	revision, err := strconv.ParseInt(start, 10, 64)
	if err != nil {
		return err
	}
	go func() {
		options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(revision)}
		for response := range d.client.Watch(ctx, prefix, options...) {
			if err := response.Err(); err != nil {
				fmt.Fprintln(os.Stderr, err)
			}
			for _, event := range response.Events {
				fmt.Println("event", event.Kv.ModRevision)
			}
		}
	}()
	return nil
}

func (d *driver) startSession(ttl string) error {
	seconds, err := strconv.Atoi(ttl)
	if err == nil {
		d.session, err = concurrency.NewSession(d.client, concurrency.WithTTL(seconds))
	}
	return err
}
