// informers KUBECONFIG COUNT is a load of ./dev bench node. It runs COUNT informers of the
// Deployments in the default namespace, each on its own HTTP/2 connection and with client-go's
// default encoding. It prints how many objects they hold once they have synced, and ends when each
// has seen as many updates.
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	appsv1 "k8s.io/client-go/informers/apps/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/tools/cache"
	"k8s.io/client-go/tools/clientcmd"
)

type onlyHTTP2 struct{ next http.RoundTripper }

func (t onlyHTTP2) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.next.RoundTrip(request)
	if err == nil && response.ProtoMajor != 2 {
		log.Fatalf("the server answered with %s", response.Proto)
	}
	return response, err
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	time.AfterFunc(10*time.Minute, func() { log.Fatal("timed out") })
	ctx := context.Background()
	config := must(clientcmd.BuildConfigFromFlags("", os.Args[1]))
	config.Dial = (&net.Dialer{}).DialContext // otherwise all clients would share one connection
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return onlyHTTP2{next} })
	updates, objects := make(chan struct{}), 0
	for range must(strconv.Atoi(os.Args[2])) {
		informer := appsv1.NewDeploymentInformer(must(kubernetes.NewForConfig(config)), "default", 0, nil)
		must(informer.AddEventHandler(cache.ResourceEventHandlerFuncs{
			UpdateFunc: func(_, _ any) { updates <- struct{}{} },
		}))
		go informer.RunWithContext(ctx)
		cache.WaitForCacheSync(ctx.Done(), informer.HasSynced)
		objects += len(informer.GetStore().ListKeys())
	}
	fmt.Println(objects)
	for range objects {
		<-updates
	}
}
