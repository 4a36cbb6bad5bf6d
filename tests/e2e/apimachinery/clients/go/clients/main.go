// Exercises client-go over protobuf. Each step prints "ok NAME", and the first failure ends the
// program.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

const namespace = "go"

type suite struct {
	ctx    context.Context
	config *rest.Config
	client *kubernetes.Clientset
}

func (s *suite) must(err error, what string) {
	if err != nil {
		fmt.Printf("FAIL %s: %v\n", what, err)
		os.Exit(1)
	}
}

func (s *suite) check(good bool, format string, values ...any) {
	if !good {
		s.must(fmt.Errorf(format, values...), "check")
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	s := &suite{ctx: ctx}
	var err error
	s.config, err = clientcmd.BuildConfigFromFlags("", os.Args[1])
	s.must(err, "kubeconfig")
	s.config.ContentType = runtime.ContentTypeProtobuf
	s.config.AcceptContentTypes = runtime.ContentTypeProtobuf + "," + runtime.ContentTypeJSON
	s.config.QPS = -1
	s.client, err = kubernetes.NewForConfig(s.config)
	s.must(err, "client")
	steps := []struct {
		name string
		run  func()
	}{
		{"create, get, update, list in pages, delete", s.basics},
		{"patches of all kinds, and apply", s.patches},
		{"watch, with bookmarks, and from an old version", s.watches},
		{"informers keep up", s.informers},
		{"leaders are elected, one after the other", s.leaders},
		{"dynamic, metadata, scale and discovery clients", s.untyped},
		{"errors are what client-go takes them for", s.errors},
	}
	for _, step := range steps {
		step.run()
		fmt.Println("ok", step.name)
	}
}
