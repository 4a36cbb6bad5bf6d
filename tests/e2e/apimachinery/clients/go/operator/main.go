// A typical controller-runtime operator: a Garden owns a ConfigMap for each of its plants, reports
// their count in its status and conditions, has a Secret with a generated password, and cleans up
// through a finalizer. With a directory of manifests as its argument, it tests itself and its
// webhooks under envtest.
package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	clientscheme "k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/healthz"
	"sigs.k8s.io/controller-runtime/pkg/log/zap"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
)

const finalizer = "example.com/compost"

type reconciler struct {
	client.Client
	scheme *runtime.Scheme
	events events.EventRecorder
}

func (r *reconciler) Reconcile(ctx context.Context, request ctrl.Request) (ctrl.Result, error) {
	garden := &Garden{}
	if err := r.Get(ctx, request.NamespacedName, garden); err != nil {
		return ctrl.Result{}, client.IgnoreNotFound(err)
	}
	if !garden.DeletionTimestamp.IsZero() {
		return ctrl.Result{}, r.finish(ctx, garden)
	}
	if controllerutil.AddFinalizer(garden, finalizer) {
		if err := r.Update(ctx, garden); err != nil {
			return ctrl.Result{}, err
		}
	}
	if err := r.ensurePassword(ctx, garden); err != nil {
		return ctrl.Result{}, err
	}
	if err := r.plant(ctx, garden); err != nil {
		return ctrl.Result{}, err
	}
	before := garden.DeepCopy()
	garden.Status.Plants = int32(len(garden.Spec.Plants))
	garden.Status.ObservedGeneration = garden.Generation
	meta.SetStatusCondition(&garden.Status.Conditions, metav1.Condition{Type: "Planted", Status: metav1.ConditionTrue, Reason: "AllGrow",
		Message: fmt.Sprintf("%d plants grow", len(garden.Spec.Plants)), ObservedGeneration: garden.Generation})
	return ctrl.Result{}, r.Status().Patch(ctx, garden, client.MergeFrom(before))
}

// ensurePassword generates a password if its Secret is missing, as database operators do.
func (r *reconciler) ensurePassword(ctx context.Context, garden *Garden) error {
	secret := &corev1.Secret{ObjectMeta: metav1.ObjectMeta{Name: garden.Name + "-password", Namespace: garden.Namespace},
		StringData: map[string]string{"password": rand.Text()}}
	if err := controllerutil.SetControllerReference(garden, secret, r.scheme); err != nil {
		return err
	}
	return client.IgnoreAlreadyExists(r.Create(ctx, secret))
}

// plant makes what is missing, waters what is there and digs up what is no longer wanted.
func (r *reconciler) plant(ctx context.Context, garden *Garden) error {
	wanted := map[string]bool{}
	for _, name := range garden.Spec.Plants {
		bed := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: garden.Name + "-" + name, Namespace: garden.Namespace}}
		wanted[bed.Name] = true
		done, err := controllerutil.CreateOrUpdate(ctx, r.Client, bed, func() error {
			bed.Labels = map[string]string{"garden": garden.Name}
			bed.Data = map[string]string{"water": garden.Spec.Water}
			return controllerutil.SetControllerReference(garden, bed, r.scheme)
		})
		if err != nil {
			return err
		}
		if done == controllerutil.OperationResultCreated {
			r.events.Eventf(garden, bed, corev1.EventTypeNormal, "Planted", "Plant", "%s is planted", name)
		}
	}
	beds := &corev1.ConfigMapList{}
	if err := r.List(ctx, beds, client.InNamespace(garden.Namespace), client.MatchingFields{"owner": garden.Name}); err != nil {
		return err
	}
	for i := range beds.Items {
		if !wanted[beds.Items[i].Name] {
			if err := r.Delete(ctx, &beds.Items[i]); client.IgnoreNotFound(err) != nil {
				return err
			}
		}
	}
	return nil
}

// finish leaves the compost, which nobody owns, and lets the Garden go.
func (r *reconciler) finish(ctx context.Context, garden *Garden) error {
	if !controllerutil.ContainsFinalizer(garden, finalizer) {
		return nil
	}
	compost := &corev1.ConfigMap{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"},
		ObjectMeta: metav1.ObjectMeta{Name: "compost", Namespace: garden.Namespace}, Data: map[string]string{"of": garden.Name}}
	//nolint:staticcheck // the older way to apply, which most operators use
	if err := r.Patch(ctx, compost, client.Apply, client.FieldOwner("gardener"), client.ForceOwnership); err != nil {
		return err
	}
	controllerutil.RemoveFinalizer(garden, finalizer)
	return r.Update(ctx, garden)
}

func newManager(config *rest.Config, webhooks webhook.Server) (ctrl.Manager, error) {
	scheme := runtime.NewScheme()
	if err := clientscheme.AddToScheme(scheme); err != nil {
		return nil, err
	}
	group := schema.GroupVersion{Group: "example.com", Version: "v1"}
	scheme.AddKnownTypes(group, &Garden{}, &GardenList{})
	metav1.AddToGroupVersion(scheme, group)
	manager, err := ctrl.NewManager(config, ctrl.Options{
		Scheme: scheme, LeaderElection: true, LeaderElectionID: "gardener", LeaderElectionNamespace: "default", LeaderElectionReleaseOnCancel: true,
		Metrics: metricsserver.Options{BindAddress: "0"}, HealthProbeBindAddress: os.Getenv("PROBES"), WebhookServer: webhooks,
	})
	if err != nil {
		return nil, err
	}
	ready := healthz.Ping
	if webhooks != nil {
		if err := ctrl.NewWebhookManagedBy(manager, &Garden{}).WithDefaulter(gardenWebhook{}).WithValidator(gardenWebhook{}).Complete(); err != nil {
			return nil, err
		}
		ready = webhooks.StartedChecker()
	}
	if err := manager.AddReadyzCheck("ready", ready); err != nil {
		return nil, err
	}
	owner := func(o client.Object) []string {
		if controller := metav1.GetControllerOf(o); controller != nil && controller.Kind == "Garden" {
			return []string{controller.Name}
		}
		return nil
	}
	if err := manager.GetFieldIndexer().IndexField(context.Background(), &corev1.ConfigMap{}, "owner", owner); err != nil {
		return nil, err
	}
	garden := &reconciler{Client: manager.GetClient(), scheme: scheme, events: manager.GetEventRecorder("gardener")}
	return manager, ctrl.NewControllerManagedBy(manager).For(&Garden{}).Owns(&corev1.ConfigMap{}).Owns(&corev1.Secret{}).Complete(garden)
}

func run() error {
	ctrl.SetLogger(zap.New())
	if len(os.Args) > 1 {
		return runInEnvtest(os.Args[1])
	}
	var server webhook.Server
	if certificates := os.Getenv("WEBHOOK_CERTIFICATES"); certificates != "" {
		server = webhook.NewServer(webhook.Options{CertDir: certificates})
	}
	manager, err := newManager(ctrl.GetConfigOrDie(), server)
	if err != nil {
		return err
	}
	return manager.Start(ctrl.SetupSignalHandler())
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
