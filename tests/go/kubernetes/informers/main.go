// Runs an informer of client-go for each resource that an argument names, such as apps/v1/deployments, in the cluster
// of KUBECONFIG. Their watches end often, as on a bad network, and resume after the last version that they have seen.
//
// GET /objects prints the kind, name, UID and version of each object that the informers hold.
// GET /lists prints a resource for each time that it was listed. A second list would repair lost events.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"path"
	"sync/atomic"

	meta "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/watch"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

const eventsPerWatch = 5

var address = flag.String("listen", "127.0.0.1:8080", "where to serve what the informers hold")

// source lists and watches one resource for its informer.
type source struct {
	name   string
	client dynamic.ResourceInterface
	lists  atomic.Int64
}

func main() {
	flag.Parse()
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		log.Fatal(err)
	}
	config.QPS = -1
	client := dynamic.NewForConfigOrDie(config)
	informers := map[*source]cache.SharedInformer{}
	for _, argument := range flag.Args() {
		version, err := schema.ParseGroupVersion(path.Dir(argument))
		if err != nil {
			log.Fatal(err)
		}
		name := path.Base(argument)
		source := &source{name: name, client: client.Resource(version.WithResource(name))}
		informers[source] = cache.NewSharedInformer(source, &unstructured.Unstructured{}, 0)
		go informers[source].RunWithContext(context.Background())
	}
	http.HandleFunc("GET /objects", func(response http.ResponseWriter, _ *http.Request) {
		for _, informer := range informers {
			for _, item := range informer.GetStore().List() {
				object := item.(*unstructured.Unstructured)
				fmt.Fprintln(response, object.GetKind(), object.GetName(), object.GetUID(), object.GetResourceVersion())
			}
		}
	})
	http.HandleFunc("GET /lists", func(response http.ResponseWriter, _ *http.Request) {
		for source := range informers {
			for range source.lists.Load() {
				fmt.Fprintln(response, source.name)
			}
		}
	})
	log.Fatal(http.ListenAndServe(*address, nil))
}

// IsWatchListSemanticsUnSupported makes the informer begin with List, so that a watch may end after any event.
func (*source) IsWatchListSemanticsUnSupported() bool { return true }

func (s *source) List(options meta.ListOptions) (runtime.Object, error) {
	if options.Continue == "" {
		s.lists.Add(1)
	}
	return s.client.List(context.Background(), options)
}

// Watch ends after eventsPerWatch events.
func (s *source) Watch(options meta.ListOptions) (watch.Interface, error) {
	whole, err := s.client.Watch(context.Background(), options)
	if err != nil {
		return nil, err
	}
	// It has room for all events, so the goroutine ends although the informer may stop reading.
	events := make(chan watch.Event, eventsPerWatch)
	short := watch.NewProxyWatcher(events)
	go func() {
		defer close(events)
		defer whole.Stop()
		for range eventsPerWatch {
			select {
			case event, isOpen := <-whole.ResultChan():
				if !isOpen {
					return
				}
				events <- event
			case <-short.StopChan():
				return
			}
		}
	}()
	return short, nil
}
