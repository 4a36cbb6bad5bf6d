// A controller-runtime conversion webhook for conversion_diff.py.
//
//	conversion_webhook ADDRESS CERTIFICATE KEY
//
// From v1 to v2, size becomes replicas, image moves into template, ports becomes endpoints, ready
// becomes readyReplicas, and old is dropped. v1 has no tier, and keeps it in an annotation.
package main

import (
	"log"
	"net/http"
	"os"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"sigs.k8s.io/controller-runtime/pkg/conversion"
	webhook "sigs.k8s.io/controller-runtime/pkg/webhook/conversion"
)

const tierAnnotation = "example.com/tier"

type Port struct {
	Name string `json:"name"`
	Port int    `json:"port,omitempty"`
}

type Template struct {
	Image string `json:"image,omitempty"`
}

type WidgetV1 struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Size  *int   `json:"size,omitempty"`
		Image string `json:"image,omitempty"`
		Ports []Port `json:"ports,omitempty"`
		Color string `json:"color,omitempty"`
		Mode  string `json:"mode,omitempty"`
		Old   string `json:"old,omitempty"`
	} `json:"spec"`
	Status struct {
		Ready *int `json:"ready,omitempty"`
	} `json:"status,omitzero"`
}

type WidgetV2 struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Replicas  *int     `json:"replicas,omitempty"`
		Template  Template `json:"template,omitzero"`
		Endpoints []Port   `json:"endpoints,omitempty"`
		Color     string   `json:"color,omitempty"`
		Mode      string   `json:"mode,omitempty"`
		Tier      string   `json:"tier,omitempty"`
	} `json:"spec"`
	Status struct {
		ReadyReplicas *int `json:"readyReplicas,omitempty"`
	} `json:"status"`
}

// The handler never copies an object.
func (*WidgetV1) DeepCopyObject() runtime.Object { panic("unexpected copy") }
func (*WidgetV2) DeepCopyObject() runtime.Object { panic("unexpected copy") }

func (*WidgetV2) Hub() {}

func (v1 *WidgetV1) ConvertTo(hub conversion.Hub) error {
	v2 := hub.(*WidgetV2)
	v2.ObjectMeta = v1.ObjectMeta
	v2.Spec.Replicas, v2.Spec.Template.Image = v1.Spec.Size, v1.Spec.Image
	v2.Spec.Endpoints, v2.Spec.Color, v2.Spec.Mode = v1.Spec.Ports, v1.Spec.Color, v1.Spec.Mode
	v2.Status.ReadyReplicas = v1.Status.Ready
	v2.Spec.Tier = v1.Annotations[tierAnnotation]
	delete(v2.Annotations, tierAnnotation)
	return nil
}

func (v1 *WidgetV1) ConvertFrom(hub conversion.Hub) error {
	v2 := hub.(*WidgetV2)
	v1.ObjectMeta = v2.ObjectMeta
	v1.Spec.Size, v1.Spec.Image = v2.Spec.Replicas, v2.Spec.Template.Image
	v1.Spec.Ports, v1.Spec.Color, v1.Spec.Mode = v2.Spec.Endpoints, v2.Spec.Color, v2.Spec.Mode
	v1.Status.Ready = v2.Status.ReadyReplicas
	if v2.Spec.Tier != "" {
		metav1.SetMetaDataAnnotation(&v1.ObjectMeta, tierAnnotation, v2.Spec.Tier)
	}
	return nil
}

func main() {
	scheme := runtime.NewScheme()
	kind := schema.GroupKind{Group: "example.com", Kind: "Widget"}
	scheme.AddKnownTypeWithName(kind.WithVersion("v1"), &WidgetV1{})
	scheme.AddKnownTypeWithName(kind.WithVersion("v2"), &WidgetV2{})
	handler := webhook.NewWebhookHandler(scheme, webhook.NewRegistry())
	log.Fatal(http.ListenAndServeTLS(os.Args[1], os.Args[2], os.Args[3], handler))
}
