package main

import (
	"context"
	"errors"
	"slices"

	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

// gardenWebhook plants grass in an empty Garden, refuses weeds, and warns about mint.
type gardenWebhook struct{}

func (gardenWebhook) Default(_ context.Context, garden *Garden) error {
	if len(garden.Spec.Plants) == 0 {
		garden.Spec.Plants = []string{"grass"}
	}
	return nil
}

func (gardenWebhook) ValidateCreate(_ context.Context, garden *Garden) (admission.Warnings, error) {
	if slices.Contains(garden.Spec.Plants, "weed") {
		return nil, errors.New("weeds are not allowed")
	}
	if slices.Contains(garden.Spec.Plants, "mint") {
		return admission.Warnings{"mint spreads"}, nil
	}
	return nil, nil
}

func (w gardenWebhook) ValidateUpdate(ctx context.Context, _, garden *Garden) (admission.Warnings, error) {
	return w.ValidateCreate(ctx, garden)
}

func (gardenWebhook) ValidateDelete(_ context.Context, garden *Garden) (admission.Warnings, error) {
	if garden.Labels["protected"] != "" {
		return nil, errors.New("the garden is protected")
	}
	return nil, nil
}
