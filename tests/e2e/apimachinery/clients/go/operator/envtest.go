package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/envtest"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
)

type warningLog struct{ text string }

func (w *warningLog) HandleWarningHeader(_ int, _, text string) { w.text += text }

// runInEnvtest tests the operator as a Kubebuilder project does. manifests has the CRD and the webhook configurations.
func runInEnvtest(manifests string) error {
	env := &envtest.Environment{CRDDirectoryPaths: []string{manifests}, ErrorIfCRDPathMissing: true}
	if directory := os.Getenv("DOWNLOAD_DIRECTORY"); directory != "" {
		env.DownloadBinaryAssets, env.DownloadBinaryAssetsVersion, env.BinaryAssetsDirectory = true, "1.35.0", directory
	}
	hooks := &env.WebhookInstallOptions
	hooks.Paths = []string{manifests}
	config, err := env.Start()
	defer env.Stop()
	if err != nil {
		return err
	}
	server := webhook.NewServer(webhook.Options{Host: hooks.LocalServingHost, Port: hooks.LocalServingPort, CertDir: hooks.LocalServingCertDir})
	manager, err := newManager(config, server)
	if err != nil {
		return err
	}
	warnings, direct := &warningLog{}, *config
	direct.WarningHandler = warnings
	c, err := client.New(&direct, client.Options{Scheme: manager.GetScheme()})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- manager.Start(ctx) }()
	err = checkGarden(ctx, c, warnings)
	cancel()
	return errors.Join(err, <-stopped)
}

func checkGarden(ctx context.Context, c client.Client, warnings *warningLog) error {
	garden := &Garden{ObjectMeta: metav1.ObjectMeta{Name: "back", Namespace: "default"}}
	key := client.ObjectKeyFromObject(garden)
	patch := func(text string) error {
		return c.Patch(ctx, garden, client.RawPatch(types.MergePatchType, []byte(text)))
	}
	steps := []struct {
		name, want string
		probe      func() any
	}{
		{"create", "<nil>", func() any { return c.Create(ctx, garden) }},
		{"defaults from the webhook and the schema", "{[grass] daily}", func() any { return garden.Spec }},
		{"the owned object", "<nil>", func() any {
			return c.Get(ctx, client.ObjectKey{Namespace: "default", Name: "back-grass"}, &corev1.ConfigMap{})
		}},
		{"the status", "1 plants grow", func() any { return []any{c.Get(ctx, key, garden), garden.Status} }},
		{"a refused update", "weeds are not allowed", func() any { return patch(`{"spec": {"plants": ["weed"]}}`) }},
		{"an update with a warning", "[<nil> mint spreads", func() any {
			err := patch(`{"metadata": {"labels": {"protected": "yes"}}, "spec": {"plants": ["mint"]}}`)
			return []any{err, warnings.text}
		}},
		{"a refused deletion", "is protected", func() any { return c.Delete(ctx, garden) }},
		{"deletion", "<nil>", func() any { return errors.Join(patch(`{"metadata": {"labels": null}}`), c.Delete(ctx, garden)) }},
		{"the finalizer", "not found", func() any { return c.Get(ctx, key, garden) }},
	}
	for _, step := range steps {
		for end := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
			got := fmt.Sprint(step.probe())
			if strings.Contains(got, step.want) {
				break
			}
			if time.Now().After(end) {
				return fmt.Errorf("FAIL operator: %s: want %q, got %q", step.name, step.want, got)
			}
		}
		fmt.Println("ok   operator:", step.name)
	}
	return nil
}
