// A stand-in for the nodes of a Kubernetes cluster: their kubelets, cluster DNS and a volume
// provisioner. It runs every container from one unpacked image.
//
// It removes no mount and no network namespace, so start it in namespaces of its own.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/clientcmd"
)

const (
	nodeCount    = 5
	pollInterval = 200 * time.Millisecond
)

var (
	kubeconfig  = flag.String("kubeconfig", "", "how to reach the API server")
	image       = flag.String("image", "", "the directory with the image's files")
	directory   = flag.String("directory", "", "for pods, logs and volumes; on the image's file system")
	bridge      = flag.String("bridge", "", "the network device of 10.244.0.0/16")
	certificate = flag.String("certificate", "", "the directory with tls.crt and tls.key")

	ctx = context.Background()
	api *kubernetes.Clientset
)

func main() {
	flag.Parse()
	if flag.NFlag() != 5 {
		log.Fatal("every flag is required; see --help")
	}
	config := must(clientcmd.BuildConfigFromFlags("", *kubeconfig))
	config.QPS, config.Burst = 100, 100
	api = must(kubernetes.NewForConfig(config))
	port := serveExec()
	for number := range nodeCount {
		registerNode(fmt.Sprint("node-", number), port)
	}
	factory := informers.NewSharedInformerFactory(api, 0)
	pods := factory.Core().V1().Pods().Lister()
	claims := factory.Core().V1().PersistentVolumeClaims().Lister()
	slices := factory.Discovery().V1().EndpointSlices().Lister()
	factory.Start(nil)
	started := map[types.UID]bool{}
	for range time.Tick(pollInterval) {
		writeHosts(must(slices.List(labels.Everything())))
		for _, claim := range must(claims.List(labels.Everything())) {
			provision(claim)
		}
		for _, pod := range must(pods.List(labels.Everything())) {
			if pod.Spec.NodeName != "" && !started[pod.UID] {
				started[pod.UID] = true
				go newWorker(pod, len(started), pods).run()
			}
		}
	}
}

func registerNode(name string, port int32) {
	node := &core.Node{
		ObjectMeta: meta.ObjectMeta{Name: name, Labels: map[string]string{core.LabelHostname: name}},
		Status: core.NodeStatus{
			Capacity: core.ResourceList{
				core.ResourceCPU:    resource.MustParse("4"),
				core.ResourceMemory: resource.MustParse("16Gi"),
				core.ResourcePods:   resource.MustParse("110"),
			},
			Conditions:      []core.NodeCondition{{Type: core.NodeReady, Status: core.ConditionTrue}},
			Addresses:       []core.NodeAddress{{Type: core.NodeInternalIP, Address: nodeAddress}},
			DaemonEndpoints: core.NodeDaemonEndpoints{KubeletEndpoint: core.DaemonEndpoint{Port: port}},
		},
	}
	must(api.CoreV1().Nodes().Create(ctx, node, meta.CreateOptions{}))
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}
