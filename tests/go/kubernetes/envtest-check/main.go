// Starts and stops controller-runtime's envtest, as an operator's tests do. envtest finds its
// programs through TEST_ASSET_ETCD, TEST_ASSET_KUBE_APISERVER and TEST_ASSET_KUBECTL.
//
// Each start prints whether an object of an earlier start is there, and creates it if not.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

const (
	name     = "greeting"
	greeting = "hello"
	// Generous, since kube-apiserver may be unoptimized and the machine busy.
	timeout = 3 * time.Minute
)

var (
	dataDir = flag.String("data-dir", "", "etcd's directory; by default each start gets a new one")
	starts  = flag.Int("starts", 2, "how often to start and stop")
)

func main() {
	flag.Parse()
	for range *starts {
		if err := startAndStop(); err != nil {
			log.Fatal(err)
		}
	}
}

func startAndStop() error {
	etcd := &envtest.Etcd{DataDir: *dataDir}
	environment := envtest.Environment{
		ControlPlane:             envtest.ControlPlane{Etcd: etcd},
		ControlPlaneStartTimeout: timeout,
		ControlPlaneStopTimeout:  timeout,
	}
	config, err := environment.Start()
	if err != nil {
		return err
	}
	client, err := kubernetes.NewForConfig(config)
	if err == nil {
		err = findOrCreate(client)
	}
	return errors.Join(err, environment.Stop())
}

func findOrCreate(client kubernetes.Interface) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	maps := client.CoreV1().ConfigMaps(meta.NamespaceDefault)
	outcome := "found"
	object, err := maps.Get(ctx, name, meta.GetOptions{})
	if apierrors.IsNotFound(err) {
		outcome = "created"
		object = &core.ConfigMap{
			ObjectMeta: meta.ObjectMeta{Name: name},
			Data:       map[string]string{name: greeting},
		}
		if _, err = maps.Create(ctx, object, meta.CreateOptions{}); err == nil {
			object, err = maps.Get(ctx, name, meta.GetOptions{})
		}
	}
	if err != nil {
		return err
	}
	fmt.Println(outcome, object.Data[name])
	return nil
}
