// Reference is a single-member etcd for tests to compare with. It listens on free loopback ports
// and prints its client URL when it is ready. It exits when its standard input closes, so it never
// outlives the test that started it.
package main

import (
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"

	"go.etcd.io/etcd/server/v3/embed"
)

func main() {
	config := embed.NewConfig()
	config.Name = "reference"
	config.LogLevel = "error"
	// Durability across power failures is not tested here.
	config.UnsafeNoFsync = true
	flag.StringVar(&config.Dir, "data-dir", "", "where it keeps everything")
	flag.UintVar(&config.MaxRequestBytes, "max-request-bytes", config.MaxRequestBytes, "as of etcd")
	flag.UintVar(&config.TickMs, "heartbeat-interval", config.TickMs, "as of etcd")
	flag.UintVar(&config.ElectionMs, "election-timeout", config.ElectionMs, "as of etcd")
	flag.StringVar(&config.AuthToken, "auth-token", config.AuthToken, "as of etcd")
	flag.UintVar(&config.BcryptCost, "bcrypt-cost", config.BcryptCost, "as of etcd")
	flag.Parse()

	loopback := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	config.ListenClientUrls, config.AdvertiseClientUrls = loopback, loopback
	config.ListenPeerUrls, config.AdvertisePeerUrls = loopback, loopback
	config.InitialCluster = config.InitialClusterFromName(config.Name)

	etcd, err := embed.StartEtcd(config)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	go func() {
		// The parent never writes to the pipe. EOF means that it is gone.
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(0)
	}()
	<-etcd.Server.ReadyNotify()
	fmt.Println("http://" + etcd.Clients[0].Addr().String())
	fmt.Fprintln(os.Stderr, <-etcd.Err())
	os.Exit(1)
}
