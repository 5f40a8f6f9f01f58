// The kubelet's endpoint for `kubectl exec`, without standard input and terminals.

package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os/exec"
	"sync"
	"time"

	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

// The running containers, by "namespace/pod/container".
var running sync.Map

// Serves in the background, and returns the port.
func serveExec() int32 {
	routes := http.NewServeMux()
	routes.HandleFunc("/exec/{container...}", func(response http.ResponseWriter, request *http.Request) {
		found, ok := running.Load(request.PathValue("container"))
		if !ok {
			http.Error(response, "container not found", http.StatusNotFound)
			return
		}
		remotecommand.ServeExec(response, request, found.(*container), "", "", "",
			request.URL.Query()["command"], must(remotecommand.NewOptions(request)),
			time.Hour, time.Minute, remotecommand.SupportedStreamingProtocols)
	})
	listener := must(net.Listen("tcp", nodeAddress+":0"))
	go func() { check(http.ServeTLS(listener, routes, *certificate+"/tls.crt", *certificate+"/tls.key")) }()
	return int32(listener.Addr().(*net.TCPAddr).Port)
}

func (c *container) ExecInContainer(_ context.Context, _, _, _ string, words []string, _ io.Reader,
	stdout, stderr io.WriteCloser, _ bool, _ <-chan remotecommand.TerminalSize, _ time.Duration) error {
	command := c.command(words)
	command.Stdout, command.Stderr = stdout, stderr
	err := command.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return utilexec.CodeExitError{Err: err, Code: exit.ExitCode()}
	}
	return err
}
