package main

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// referenceReader reads the objects that a request refers to.
type referenceReader interface {
	// cluster returns nil if it does not exist.
	cluster(ctx context.Context, namespace, name string) (*TalosCluster, error)
	clusters(ctx context.Context, namespace string) ([]TalosCluster, error)
	machines(ctx context.Context, namespace string) ([]TalosMachine, error)
	// liveMachines reads the selected machines from the API server.
	liveMachines(ctx context.Context, namespace string, selector client.MatchingFields) ([]TalosMachine, error)
	// operations returns the operations of a cluster.
	operations(ctx context.Context, namespace, cluster string) ([]TalosOperation, error)
	storages(ctx context.Context, namespace string) ([]TalosStorage, error)
	// bundle reads the secrets bundle in a Secret and returns the cluster's ID.
	bundle(ctx context.Context, namespace, name string) (string, error)
	// secretType returns an empty string if the Secret does not exist.
	secretType(ctx context.Context, namespace, name string) (corev1.SecretType, error)
	// unfinished returns an unfinished reclaim for which clashes returns true, or nil.
	unfinished(ctx context.Context, namespace string, clashes func(*MachineReclaim) bool) (*MachineReclaim, error)
}

func (h *reclaims) checkReferences(ctx context.Context, namespace string, old, reclaim *MachineReclaim) field.ErrorList {
	var errs field.ErrorList

	if reference := reclaim.Spec.ClusterRef; reference != nil {
		_, errs = h.clusterOf(ctx, *reference)
	}

	if reference := reclaim.Spec.CredentialSecretRef; reference != nil {
		path := specPath.Child("credentialSecretRef", "name")

		switch kind, err := h.references.secretType(ctx, namespace, reference.Name); {
		case err != nil:
			errs = append(errs, field.InternalError(path, err))
		case kind == "":
			errs = append(errs, field.NotFound(path, reference.Name))
		case kind != talosconfigSecretType:
			errs = append(errs, field.Invalid(path, reference.Name, "the Secret must have type "+talosconfigSecretType))
		}
	}

	return append(errs, h.checkConflict(ctx, namespace, old, reclaim)...)
}

// checkConflict checks that only one request acts on a machine. A new request may not have the address of an unfinished one, and a consent
// may not be for a machine on which another request acts.
func (h *reclaims) checkConflict(ctx context.Context, namespace string, old, reclaim *MachineReclaim) field.ErrorList {
	path, value := specPath.Child("address"), reclaim.Spec.Address

	var clashes func(*MachineReclaim) bool

	if old == nil {
		address, _ := parseAddress(reclaim.Spec.Address)
		clashes = func(other *MachineReclaim) bool {
			theirs, err := parseAddress(other.Spec.Address)

			return err == nil && theirs == address
		}
	} else {
		if reclaim.Spec.ConfirmUUID == nil || equal(old.Spec.ConfirmUUID, reclaim.Spec.ConfirmUUID) {
			return nil
		}

		path, value = specPath.Child("confirmUUID"), *reclaim.Spec.ConfirmUUID
		typed, _ := parseUUID(value)
		clashes = func(other *MachineReclaim) bool {
			machine, known := other.inspected()

			return known && other.consented() && typed.sameBoard(machine)
		}
	}

	switch other, err := h.references.unfinished(ctx, namespace, func(other *MachineReclaim) bool {
		return other.Name != reclaim.Name && clashes(other)
	}); {
	case err != nil:
		return field.ErrorList{field.InternalError(path, err)}
	case other != nil:
		duplicate := field.Duplicate(path, value)
		duplicate.Detail = fmt.Sprintf("MachineReclaim %q has not ended; go on with ichor machine reclaim --request %s, or end it with kubectl delete machinereclaim %s", other.Name, other.Name, other.Name)

		return field.ErrorList{duplicate}
	default:
		return nil
	}
}

// clusterReader reads objects from a cache if the controller's account may watch them. Before a request is refused because of a cluster or
// a reclaim, it is read from the API server again, because the cache may be outdated. Secrets are always read from the API server, because
// a cache would contain unrelated keys.
type clusterReader struct {
	cached client.Reader
	live   client.Reader
}

func (r clusterReader) cluster(ctx context.Context, namespace, name string) (*TalosCluster, error) {
	for _, reader := range [...]client.Reader{r.cached, r.live} {
		found := &TalosCluster{}

		err := reader.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, found, client.UnsafeDisableDeepCopy)
		if err == nil {
			return found, nil
		}

		if !apierrors.IsNotFound(err) {
			return nil, err
		}
	}

	return nil, nil
}

func (r clusterReader) clusters(ctx context.Context, namespace string) ([]TalosCluster, error) {
	return listed[TalosCluster](ctx, r.cached, namespace, client.UnsafeDisableDeepCopy)
}

func (r clusterReader) machines(ctx context.Context, namespace string) ([]TalosMachine, error) {
	return listed[TalosMachine](ctx, r.cached, namespace, client.UnsafeDisableDeepCopy)
}

func (r clusterReader) liveMachines(ctx context.Context, namespace string, selector client.MatchingFields) ([]TalosMachine, error) {
	return listed[TalosMachine](ctx, r.live, namespace, selector)
}

// operations selects by cluster itself, because the cache has no index for this field.
func (r clusterReader) operations(ctx context.Context, namespace, cluster string) ([]TalosOperation, error) {
	all, err := listed[TalosOperation](ctx, r.cached, namespace, client.UnsafeDisableDeepCopy)

	var found []TalosOperation

	for i := range all {
		if all[i].Spec.ClusterRef.Name == cluster {
			found = append(found, all[i])
		}
	}

	return found, err
}

func (r clusterReader) storages(ctx context.Context, namespace string) ([]TalosStorage, error) {
	return listed[TalosStorage](ctx, r.cached, namespace, client.UnsafeDisableDeepCopy)
}

func listed[O any](ctx context.Context, reader client.Reader, namespace string, options ...client.ListOption) ([]O, error) {
	found := &list[O]{}
	err := reader.List(ctx, found, append(options, client.InNamespace(namespace))...)

	return found.Items, err
}

func (r clusterReader) bundle(ctx context.Context, namespace, name string) (string, error) {
	found := &corev1.Secret{}
	if err := r.live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, found); err != nil {
		return "", err
	}

	text, there := found.Data["bundle"]
	if !there {
		return "", errNoBundle
	}

	return parseBundle(text)
}

func (r clusterReader) secretType(ctx context.Context, namespace, name string) (corev1.SecretType, error) {
	found := &corev1.Secret{}

	err := r.live.Get(ctx, client.ObjectKey{Namespace: namespace, Name: name}, found)
	if apierrors.IsNotFound(err) {
		return "", nil
	}

	return found.Type, err
}

func (r clusterReader) unfinished(ctx context.Context, namespace string, clashes func(*MachineReclaim) bool) (*MachineReclaim, error) {
	list := &MachineReclaimList{}
	if err := r.cached.List(ctx, list, client.InNamespace(namespace), client.UnsafeDisableDeepCopy); err != nil {
		return nil, err
	}

	for i := range list.Items {
		if other := &list.Items[i]; other.ended() || !clashes(other) {
			continue
		}

		fresh := &MachineReclaim{}

		err := r.live.Get(ctx, client.ObjectKeyFromObject(&list.Items[i]), fresh)
		if apierrors.IsNotFound(err) {
			continue
		}

		if err != nil {
			return nil, err
		}

		if !fresh.ended() && clashes(fresh) {
			return fresh, nil
		}
	}

	return nil, nil
}
