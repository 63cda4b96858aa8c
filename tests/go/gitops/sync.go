package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/fluxcd/pkg/ssa"
	"github.com/fluxcd/pkg/ssa/normalize"
	"github.com/fluxcd/pkg/ssa/utils"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// gap is the time for which half of a commit is stored, so that a controller that does not wait would act on it.
const gap = time.Second

// A commit replaces the objects of a folder.
type commit struct {
	// Argo selects the field manager, the annotations and the default order of Argo CD. With PruneLast, its order is that of Flux.
	Argo     bool
	Force    bool
	Old, New []*unstructured.Unstructured
}

func (c commit) sync() error {
	config, err := clientcmd.BuildConfigFromFlags("", os.Getenv("KUBECONFIG"))
	if err != nil {
		return err
	}
	config.QPS = -1
	config.WarningHandler = rest.NoWarnings{}
	api, err := client.New(config, client.Options{})
	if err != nil {
		return err
	}
	if err := normalize.UnstructuredList(c.New); err != nil {
		return err
	}
	if c.Argo {
		manager := ssa.NewResourceManager(api, nil, ssa.Owner{Field: "argocd-controller"})
		utils.SetCommonMetadata(c.New, nil, map[string]string{"argocd.argoproj.io/tracking-id": "talos"})
		if err := c.prune(manager, "argocd.argoproj.io/sync-options", "Prune=false,Delete=false"); err != nil {
			return err
		}
		time.Sleep(gap)
		return c.apply(manager)
	}
	manager := ssa.NewResourceManager(api, nil, ssa.Owner{Field: "kustomize-controller", Group: "kustomize.toolkit.fluxcd.io"})
	manager.SetOwnerLabels(c.New, "talos", "flux-system")
	if err := c.apply(manager); err != nil {
		return err
	}
	time.Sleep(gap)
	return c.prune(manager, "kustomize.toolkit.fluxcd.io/prune", "disabled")
}

// apply prints the objects that it has changed.
func (c commit) apply(manager *ssa.ResourceManager) error {
	options := ssa.DefaultApplyOptions()
	options.Force = c.Force
	changes, err := manager.ApplyAll(context.Background(), c.New, options)
	if err != nil {
		return err
	}
	for _, change := range changes.Entries {
		if change.Action != ssa.UnchangedAction {
			fmt.Println(change)
		}
	}
	return nil
}

// prune deletes the objects that have left the folder, unless they have this annotation.
func (c commit) prune(manager *ssa.ResourceManager, annotation, value string) error {
	stale := slices.DeleteFunc(c.Old, func(old *unstructured.Unstructured) bool {
		return slices.ContainsFunc(c.New, func(kept *unstructured.Unstructured) bool {
			return utils.FmtUnstructured(kept) == utils.FmtUnstructured(old)
		})
	})
	options := ssa.DefaultDeleteOptions()
	options.Exclusions = map[string]string{annotation: value}
	_, err := manager.DeleteAll(context.Background(), stale, options)
	return err
}
