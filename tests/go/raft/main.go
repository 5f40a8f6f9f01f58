// Times the commands of hashicorp/raft, as crates/etcd-raft/benches/commands.rs does for etcd-raft.
// Its members have less to do than those: they use no TLS, and keep their state in a map.
package main

import (
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
)

const (
	duration = 2 * time.Second
	timeout  = 10 * time.Second
)

// store is the state machine. A command is a key, a space and a value.
type store struct{ keys sync.Map }

func (s *store) Apply(entry *raft.Log) any {
	key, value, _ := strings.Cut(string(entry.Data), " ")
	s.keys.Store(key, value)
	return nil
}

// Raft takes its first snapshot after two minutes, which the run does not last.
func (*store) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.ErrUnsupported }
func (*store) Restore(io.ReadCloser) error         { return errors.ErrUnsupported }

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// start founds a cluster of three members, and returns its leader.
func start(directory string) (*raft.Raft, *store) {
	var founders raft.Configuration
	var transports []*raft.NetworkTransport
	for id := range 3 {
		transport := must(raft.NewTCPTransport("127.0.0.1:0", nil, 3, timeout, io.Discard))
		transports = append(transports, transport)
		founder := raft.Server{ID: raft.ServerID(strconv.Itoa(id)), Address: transport.LocalAddr()}
		founders.Servers = append(founders.Servers, founder)
	}
	members := map[*raft.Raft]*store{}
	for id, transport := range transports {
		config := raft.DefaultConfig()
		config.LocalID, config.LogOutput = founders.Servers[id].ID, io.Discard
		// Consul and Vault also gather commands, and cache the end of the log.
		config.BatchApplyCh = true
		file := must(boltdb.NewBoltStore(filepath.Join(directory, strconv.Itoa(id))))
		entries, state := must(raft.NewLogCache(512, file)), &store{}
		member := must(raft.NewRaft(config, state, entries, file, raft.NewDiscardSnapshotStore(), transport))
		check(member.BootstrapCluster(founders).Error())
		members[member] = state
	}
	for end := time.Now().Add(timeout); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		for member, state := range members {
			if member.State() == raft.Leader {
				return member, state
			}
		}
	}
	log.Fatal("there is no leader")
	return nil, nil
}

// put rewrites one key until end, and returns the number of its commands.
func put(leader *raft.Raft, state *store, key string, bytes int, end time.Time) (commands int) {
	var value string
	for time.Now().Before(end) || commands == 0 {
		commands++
		value = strconv.Itoa(commands) + strings.Repeat("v", bytes-8)
		check(leader.Apply([]byte(key+" "+value), timeout).Error())
	}
	if stored, _ := state.keys.Load(key); stored != value {
		log.Fatal("the last value is missing")
	}
	return commands
}

func main() {
	directory := must(os.MkdirTemp("", "raft-"))
	leader, state := start(directory)
	for _, bytes := range []int{256, 2560} {
		for _, clients := range []int{1, 24, 1000} {
			var commands atomic.Int64
			var tasks sync.WaitGroup
			begin := time.Now()
			for client := range clients {
				tasks.Go(func() {
					commands.Add(int64(put(leader, state, strconv.Itoa(client), bytes, begin.Add(duration))))
				})
			}
			tasks.Wait()
			rate := float64(commands.Load()) / time.Since(begin).Seconds()
			fmt.Printf("%d bytes, %d clients: %.0f commands a second\n", bytes, clients, rate)
		}
	}
	check(os.RemoveAll(directory))
}
