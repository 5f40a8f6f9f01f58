// The pods' network, and a hosts file in place of cluster DNS and of the Services' addresses.

package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	discovery "k8s.io/api/discovery/v1"
)

// The address of the bridge, which all nodes share.
const nodeAddress = "10.244.0.1"

// Creates the network namespace of the n-th pod. No address is used twice.
func connect(number int) (namespace, address string) {
	namespace = fmt.Sprint("pod", number)
	address = fmt.Sprintf("10.244.%d.%d", 1+number/256, number%256)
	run("ip", "netns", "add", namespace)
	run("ip", "link", "add", namespace, "type", "veth", "peer", "name", "eth0", "netns", namespace)
	run("ip", "link", "set", namespace, "master", *bridge, "up")
	run("ip", "-n", namespace, "address", "add", address+"/16", "dev", "eth0")
	run("ip", "-n", namespace, "link", "set", "lo", "up")
	run("ip", "-n", namespace, "link", "set", "eth0", "up")
	return namespace, address
}

// Afterwards packets to the pod's address get no answer.
func disconnect(namespace string) {
	run("ip", "link", "delete", namespace)
}

func hostsDirectory() string {
	return filepath.Join(*directory, "dns")
}

// Gives each ready endpoint its own name, if it has one, and otherwise the name of its Service.
func writeHosts(all []*discovery.EndpointSlice) {
	var pods, services []string
	for _, slice := range all {
		service := slice.Labels[discovery.LabelServiceName] + "." + slice.Namespace + ".svc"
		for _, endpoint := range slice.Endpoints {
			if ready := endpoint.Conditions.Ready; ready != nil && !*ready {
				continue
			}
			lines, name := &services, service
			if endpoint.Hostname != nil {
				lines, name = &pods, *endpoint.Hostname+"."+service
			}
			*lines = append(*lines, fmt.Sprintf("%s %s.cluster.local %s\n", endpoint.Addresses[0], name, name))
		}
	}
	slices.Sort(pods)
	slices.Sort(services)
	text := "127.0.0.1 localhost\n" + strings.Join(append(pods, services...), "")
	file := filepath.Join(hostsDirectory(), "hosts")
	if old, _ := os.ReadFile(file); string(old) != text {
		check(os.MkdirAll(hostsDirectory(), 0o755))
		check(os.WriteFile(file+".new", []byte(text), 0o644))
		check(os.Rename(file+".new", file))
	}
}

func run(command ...string) {
	if output, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		log.Panicf("%v: %v: %s", command, err, output)
	}
}
