// Usage: round_trip KUBECONFIG OBJECT_PATH...
//
// Reads each object and its list with client-go in JSON and in protobuf, and writes it back in both.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"reflect"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// A strict decoder fails on fields that the release does not have.
var codecs = serializer.NewCodecFactory(scheme.Scheme, serializer.EnableStrict)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Returns the JSON value that Go writes for an object, without what only the envelope carries.
func plain(object runtime.Object) (value map[string]any) {
	must(0, json.Unmarshal(must(json.Marshal(object)), &value))
	delete(value, "kind")
	delete(value, "apiVersion")
	return value
}

func check(client *rest.RESTClient, url string) (problem any) {
	defer func() { problem = recover() }()
	var want map[string]any
	for _, media := range []string{runtime.ContentTypeJSON, runtime.ContentTypeProtobuf} {
		info, _ := runtime.SerializerInfoForMediaType(codecs.SupportedMediaTypes(), media)
		send := func(request *rest.Request) runtime.Object {
			request.SetHeader("Accept", media).SetHeader("Content-Type", media)
			return must(runtime.Decode(info.StrictSerializer, must(request.DoRaw(context.Background()))))
		}
		same := func(what string, object runtime.Object) {
			if got := plain(object); !reflect.DeepEqual(withoutEmpty(got), withoutEmpty(want)) {
				panic(fmt.Sprintf("%s in %s:\n%v\n%v", what, media, got, want))
			}
		}
		object := send(client.Get().AbsPath(url))
		if want == nil {
			want = plain(object)
		}
		same("get", object)
		list := send(client.Get().AbsPath(path.Dir(url)).Param("fieldSelector", "metadata.name="+path.Base(url)))
		same("list", must(meta.ExtractList(list))[0])
		body := must(runtime.Encode(info.Serializer, object))
		same("update", send(client.Put().AbsPath(url).Param("fieldValidation", "Strict").Body(body)))
	}
	return nil
}

// Protobuf has no empty lists, and does not carry the kind of a StatefulSet's claim templates.
func withoutEmpty(value any) any {
	switch value := value.(type) {
	case []any:
		var items []any
		for _, item := range value {
			items = append(items, withoutEmpty(item))
		}
		if items == nil {
			return nil
		}
		return items
	case map[string]any:
		members := map[string]any{}
		for name, member := range value {
			if value["kind"] != "PersistentVolumeClaim" || (name != "kind" && name != "apiVersion") {
				members[name] = withoutEmpty(member)
			}
		}
		return members
	}
	return value
}

func main() {
	config := must(clientcmd.BuildConfigFromFlags("", os.Args[1]))
	config.NegotiatedSerializer, config.QPS = codecs, -1
	client := must(rest.UnversionedRESTClientFor(config))
	failures := 0
	for _, url := range os.Args[2:] {
		if problem := check(client, url); problem != nil {
			fmt.Println("FAIL", url, problem)
			failures++
		}
	}
	fmt.Println(len(os.Args[2:]), "resources,", failures, "failures")
	os.Exit(min(failures, 1))
}
