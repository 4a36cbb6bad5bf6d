// Starts an API server with controller-runtime's envtest, checks the URLs at which it calls webhooks, and that it writes
// nothing while idle.
package main

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	neturl "net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	admissionv1 "k8s.io/api/admissionregistration/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
)

type object = map[string]any

var (
	ctx    = context.Background()
	called sync.Map // the kinds of request that reached their handler
	failed bool
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// eventually reports whether probe returns a text that contains want.
func eventually(name, want string, probe func() any) {
	got := ""
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if got = fmt.Sprint(probe()); strings.Contains(got, want) {
			fmt.Println("ok  ", name)
			return
		}
	}
	fmt.Printf("FAIL %s: want %q, got %q\n", name, want, got)
	failed = true
}

// review answers every kind of webhook. Admission is denied with the requested path as the message.
func review(w http.ResponseWriter, r *http.Request) {
	var body object
	must(0, json.NewDecoder(r.Body).Decode(&body))
	called.Store(body["kind"], true)
	request, _ := body["request"].(object)
	switch body["kind"] {
	case "AdmissionReview":
		body["response"] = object{"uid": request["uid"], "status": object{"message": "at <" + r.URL.EscapedPath() + ">"}}
	case "ConversionReview":
		for _, o := range request["objects"].([]any) {
			o.(object)["apiVersion"] = request["desiredAPIVersion"]
		}
		body["response"] = object{"uid": request["uid"], "convertedObjects": request["objects"], "result": object{"status": "Success"}}
	case "TokenReview":
		body["status"] = object{"authenticated": true, "user": object{"username": "jane"}}
	case "SubjectAccessReview":
		body["status"] = object{"allowed": true}
	}
	w.Header().Set("Content-Type", "application/json")
	must(0, json.NewEncoder(w).Encode(body))
}

func writeFile(name, text string) string {
	path := filepath.Join(os.TempDir(), name)
	must(0, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// hook matches the ConfigMaps that have the label hook=name.
func hook(name string, config admissionv1.WebhookClientConfig) *admissionv1.ValidatingWebhookConfiguration {
	return &admissionv1.ValidatingWebhookConfiguration{
		TypeMeta:   metav1.TypeMeta{APIVersion: "admissionregistration.k8s.io/v1", Kind: "ValidatingWebhookConfiguration"},
		ObjectMeta: metav1.ObjectMeta{Name: name},
		Webhooks: []admissionv1.ValidatingWebhook{{
			Name: "hook.example.com", ClientConfig: config, AdmissionReviewVersions: []string{"v1"},
			SideEffects:    new(admissionv1.SideEffectClassNone),
			ObjectSelector: &metav1.LabelSelector{MatchLabels: map[string]string{"hook": name}},
			Rules: []admissionv1.RuleWithOperations{{
				Operations: []admissionv1.OperationType{admissionv1.Create},
				Rule:       admissionv1.Rule{APIGroups: []string{""}, APIVersions: []string{"v1"}, Resources: []string{"configmaps"}},
			}},
		}},
	}
}

func checkAdmission(client *kubernetes.Clientset, url string, ca []byte) {
	create := func(name string) any {
		meta := metav1.ObjectMeta{GenerateName: "c-", Labels: map[string]string{"hook": name}}
		_, err := client.CoreV1().ConfigMaps("default").Create(ctx, &corev1.ConfigMap{ObjectMeta: meta}, metav1.CreateOptions{})
		return err
	}
	eventually("admission webhook installed by envtest", "at </check>", func() any { return create("installed") })
	cases := [][2]string{{"/tree/", "at </tree/>"}, {"/moved", "at </check>"}, {"/loop", "redirects"}, {"/away", "another origin"}}
	for _, path := range []string{"", "//", "/check/", "/../a/.././/check", "/tree/a%2Fb%20c:%41"} {
		// kube-apiserver gives client-go the decoded path separately from the host.
		apiPath := must(neturl.Parse(url + path)).Path
		reference := rest.NewRequestWithClient(must(neturl.Parse(url)), apiPath, rest.ClientContentConfig{}, nil).URL()
		cases = append(cases, [2]string{path, "at <" + reference.EscapedPath() + ">"})
	}
	for i, c := range cases {
		name := fmt.Sprint("case", i)
		config := hook(name, admissionv1.WebhookClientConfig{URL: new(url + c[0]), CABundle: ca})
		must(client.AdmissionregistrationV1().ValidatingWebhookConfigurations().Create(ctx, config, metav1.CreateOptions{}))
		eventually("admission webhook at "+c[0], c[1], func() any { return create(name) })
	}
}

func checkConversion(client *kubernetes.Clientset, url string, ca []byte) {
	post := func(path string, body object) error {
		return client.RESTClient().Post().AbsPath(path).SetHeader("Content-Type", "application/json").
			Body(must(json.Marshal(body))).Do(ctx).Error()
	}
	version := func(name string) object {
		return object{"name": name, "served": true, "storage": name == "v1", "schema": object{"openAPIV3Schema": object{"type": "object"}}}
	}
	must(0, post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", object{
		"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": object{"name": "boats.x.io"},
		"spec": object{"group": "x.io", "scope": "Cluster", "names": object{"kind": "Boat", "plural": "boats"},
			"versions": []object{version("v1"), version("v2")},
			"conversion": object{"strategy": "Webhook", "webhook": object{
				"conversionReviewVersions": []string{"v1"}, "clientConfig": object{"url": url + "//check/", "caBundle": ca}}}}}))
	eventually("custom resource created", "<nil>", func() any {
		return post("/apis/x.io/v2/boats", object{"apiVersion": "x.io/v2", "kind": "Boat", "metadata": object{"generateName": "b-"}})
	})
	eventually("conversion webhook", "<nil>", func() any { return client.RESTClient().Get().AbsPath("/apis/x.io/v1/boats").Do(ctx).Error() })
}

func run() {
	mux := http.NewServeMux()
	for _, pattern := range []string{"/{$}", "/check", "/tree/"} {
		mux.HandleFunc(pattern, review)
	}
	for from, to := range map[string]string{"/moved": "/check", "/loop": "/loop", "/away": "http://127.0.0.1:1/check"} {
		mux.Handle(from, http.RedirectHandler(to, http.StatusPermanentRedirect))
	}
	server := httptest.NewTLSServer(mux)
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	kubeconfig := writeFile("webhook.yaml", fmt.Sprintf(`{apiVersion: v1, kind: Config, current-context: w,
  clusters: [{name: w, cluster: {server: %q, certificate-authority: %q}}], users: [{name: w, user: {token: t}}],
  contexts: [{name: w, context: {cluster: w, user: w}}]}`, server.URL+"//moved/.", writeFile("ca.crt", string(ca))))

	env := &envtest.Environment{}
	hooks := &env.WebhookInstallOptions
	service := &admissionv1.ServiceReference{Name: "hook", Namespace: "default", Path: new("/check")}
	hooks.ValidatingWebhooks = append(hooks.ValidatingWebhooks, hook("installed", admissionv1.WebhookClientConfig{Service: service}))
	env.ControlPlane.GetAPIServer().Err = os.Stderr
	env.ControlPlane.GetAPIServer().Configure().
		Set("authentication-token-webhook-config-file", kubeconfig).
		Set("authorization-mode", "RBAC,Webhook").
		Set("authorization-webhook-config-file", kubeconfig).
		Set("audit-webhook-config-file", kubeconfig).
		Set("audit-policy-file", writeFile("audit.yaml", "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}"))
	defer env.Stop()
	config := must(env.Start())
	config.Timeout = 30 * time.Second
	client := kubernetes.NewForConfigOrDie(config)
	go http.ListenAndServeTLS(fmt.Sprint(hooks.LocalServingHost, ":", hooks.LocalServingPort),
		hooks.LocalServingCertDir+"/tls.crt", hooks.LocalServingCertDir+"/tls.key", mux)

	checkAdmission(client, server.URL, ca)
	checkConversion(client, server.URL, ca)
	byToken := rest.AnonymousClientConfig(config)
	byToken.BearerToken = "secret"
	eventually("authentication and authorization webhooks", "<nil>", func() any {
		_, err := kubernetes.NewForConfigOrDie(byToken).CoreV1().Secrets("").List(ctx, metav1.ListOptions{})
		return err
	})
	for _, kind := range []string{"ConversionReview", "TokenReview", "SubjectAccessReview", "EventList"} {
		eventually(kind+" received", "true", func() any { _, found := called.Load(kind); return found })
	}
	revision := func() string {
		return must(client.CoreV1().ConfigMaps("").List(ctx, metav1.ListOptions{})).ResourceVersion
	}
	eventually("the idle server's revision is constant", "true", func() any {
		before := revision()
		time.Sleep(2 * time.Second)
		return before == revision()
	})
}

func main() {
	run()
	if failed {
		os.Exit(1)
	}
}
