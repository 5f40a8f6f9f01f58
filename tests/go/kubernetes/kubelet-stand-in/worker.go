// The life of one pod: its init containers, its one container, restarts, status and deletion.

package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	listers "k8s.io/client-go/listers/core/v1"
)

const (
	restartDelay  = 3 * time.Second
	probeInterval = 500 * time.Millisecond
)

type worker struct {
	pod              *core.Pod
	network, address string
	// Closed when the pod's deletion is requested.
	deleted chan struct{}
	// The last status that the API server accepted.
	reported string
}

func newWorker(pod *core.Pod, number int, pods listers.PodLister) *worker {
	w := &worker{pod: pod, deleted: make(chan struct{})}
	w.network, w.address = connect(number)
	go func() {
		defer close(w.deleted)
		for range time.Tick(pollInterval) {
			now, err := pods.Pods(pod.Namespace).Get(pod.Name)
			if err != nil || now.UID != pod.UID || now.DeletionTimestamp != nil {
				return
			}
		}
	}()
	return w
}

func (w *worker) run() {
	w.report(core.PodPending, core.ConditionFalse)
	phase := core.PodSucceeded
	for _, spec := range slices.Concat(w.pod.Spec.InitContainers, w.pod.Spec.Containers) {
		if w.supervise(spec) != nil {
			phase = core.PodFailed
			break
		}
	}
	disconnect(w.network)
	w.report(phase, core.ConditionFalse)
	<-w.deleted
	options := meta.NewDeleteOptions(0)
	options.Preconditions = meta.NewUIDPreconditions(string(w.pod.UID))
	if err := api.CoreV1().Pods(w.pod.Namespace).Delete(ctx, w.pod.Name, *options); err != nil {
		log.Printf("deleting %s: %v", w.pod.Name, err)
	}
}

// Runs a container as often as the restart policy says, and returns its last result.
func (w *worker) supervise(spec core.Container) error {
	for policy := w.pod.Spec.RestartPolicy; ; {
		err := w.runOnce(spec)
		log.Printf("%s/%s ended: %v", w.pod.Name, spec.Name, err)
		if policy == core.RestartPolicyNever || policy == core.RestartPolicyOnFailure && err == nil {
			return err
		}
		w.report(core.PodRunning, core.ConditionFalse)
		select {
		case <-w.deleted:
			return err
		case <-time.After(restartDelay):
		}
	}
}

func (w *worker) runOnce(spec core.Container) error {
	c, err := newContainer(w.pod, spec, w.network)
	if err != nil {
		return err
	}
	file := filepath.Join(*directory, w.pod.Name+".log")
	output := must(os.OpenFile(file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644))
	defer output.Close()
	command := c.mainCommand()
	command.Stdout, command.Stderr = output, output
	check(command.Start())
	key := w.pod.Namespace + "/" + w.pod.Name + "/" + spec.Name
	running.Store(key, c)
	defer running.CompareAndDelete(key, c)
	exited := make(chan error, 1)
	go func() { exited <- command.Wait() }()
	for {
		select {
		case err := <-exited:
			return err
		case <-w.deleted:
			// Signals fail only if the process has exited.
			_ = command.Process.Signal(syscall.SIGTERM)
			grace := time.Duration(*w.pod.Spec.TerminationGracePeriodSeconds) * time.Second
			defer time.AfterFunc(grace, func() { _ = command.Process.Kill() }).Stop()
			return <-exited
		case <-time.After(probeInterval):
			ready := core.ConditionFalse
			if c.isReady(w.address) {
				ready = core.ConditionTrue
			}
			w.report(core.PodRunning, ready)
		}
	}
}

func (w *worker) report(phase core.PodPhase, ready core.ConditionStatus) {
	patch := fmt.Sprintf(`{"metadata": {"uid": %q}, "status": {"phase": %q, "podIP": %q,
		"podIPs": [{"ip": %[3]q}], "conditions": [{"type": "Ready", "status": %q}]}}`,
		w.pod.UID, phase, w.address, ready)
	if patch == w.reported {
		return
	}
	pods := api.CoreV1().Pods(w.pod.Namespace)
	_, err := pods.Patch(ctx, w.pod.Name, types.StrategicMergePatchType, []byte(patch), meta.PatchOptions{}, "status")
	if err != nil {
		log.Printf("reporting the status of %s: %v", w.pod.Name, err)
		return
	}
	w.reported = patch
}
