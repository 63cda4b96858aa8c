package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"

	"gomodules.xyz/jsonpatch/v2"
	admissionv1 "k8s.io/api/admission/v1"
	authorizationv1 "k8s.io/api/authorization/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

// dependencies contains the dependencies of all rules.
type dependencies struct {
	decoder    admission.Decoder
	access     accessReviewer
	references referenceReader
	namespace  string // namespace of the objects
	local      bool   // whether loopback and link-local addresses are allowed
}

// rules are the rules for creations of kinds other than MachineReclaim. Updates have none, because only creations are measured.
type rules interface {
	// needs returns the rights that the caller needs for the object called name.
	needs(name string) []need
	// fill returns the changes that admission makes to the spec.
	fill(ctx context.Context, a *dependencies) ([]jsonpatch.JsonPatchOperation, error)
	// fields validates the object itself and returns every error at once.
	fields(a *dependencies) field.ErrorList
	// lookUp validates the references of the object called name, and returns warnings about probable mistakes.
	lookUp(ctx context.Context, a *dependencies, name string) (errs field.ErrorList, warnings []string)
	// audit returns the audit annotations.
	audit() map[string]string
}

// plain is for kinds that need no verb and get no changes.
type plain struct{}

func (plain) needs(string) []need { return nil }

func (plain) fill(context.Context, *dependencies) ([]jsonpatch.JsonPatchOperation, error) {
	return nil, nil
}

// need is a right that the caller needs.
type need struct{ verb, group, resource, name, role string }

// creations handles the creations of one kind with spec S.
type creations[S, T any, R interface {
	*S
	rules
}] struct {
	*dependencies
	kind schema.GroupKind
}

// reviewer handles the reviews of one resource.
type reviewer interface {
	mutate(ctx context.Context, request admission.Request) admission.Response
	validate(ctx context.Context, request admission.Request) admission.Response
}

// reviewers returns the handlers of all resources.
func (a *dependencies) reviewers() map[string]reviewer {
	return map[string]reviewer{
		reclaimsResource:      &reclaims{a},
		"talosaccessrequests": of[AccessRequestSpec, struct{}](a, "TalosAccessRequest"),
		"talosclusters":       of[ClusterSpec, ClusterStatus](a, "TalosCluster"),
		"talosconfigpatches":  of[ConfigPatchSpec, struct{}](a, "TalosConfigPatch"),
		"talosetcdbackups":    of[BackupSpec, struct{}](a, "TalosEtcdBackup"),
		machinesResource:      of[MachineSpec, MachineStatus](a, "TalosMachine"),
		"talosoperations":     of[OperationSpec, OperationStatus](a, "TalosOperation"),
		"talosstorages":       of[StorageSpec, struct{}](a, "TalosStorage"),
	}
}

func of[S, T any, R interface {
	*S
	rules
}](a *dependencies, kind string) reviewer {
	return creations[S, T, R]{dependencies: a, kind: groupVersion.WithKind(kind).GroupKind()}
}

func (c creations[S, T, R]) mutate(ctx context.Context, request admission.Request) admission.Response {
	created, err := c.decode(&request)
	if err != nil {
		return admission.Errored(http.StatusBadRequest, err)
	}

	filled, err := R(&created.Spec).fill(ctx, c.dependencies)
	if err != nil {
		return answer(err)
	}

	return admission.Patched("", append(stamp(&request.AdmissionRequest, created.Annotations, nil, c.effect(R(&created.Spec))), filled...)...)
}

func (c creations[S, T, R]) validate(ctx context.Context, request admission.Request) admission.Response {
	created, err := c.decode(&request)
	if err != nil {
		return admission.Errored(http.StatusBadRequest, err)
	}

	spec := R(&created.Spec)
	warnings, err := c.decide(ctx, &request.AdmissionRequest, created.Annotations, spec)
	response := answer(err)
	response.AuditAnnotations = map[string]string{"decision": decision(response.Allowed)}
	maps.Copy(response.AuditAnnotations, spec.audit())

	if response.Allowed {
		response.Warnings = warnings
	}

	return response
}

// effect says what a creation does: it is an edit of a declaration, and may approve a machine.
func (c creations[S, T, R]) effect(spec rules) effect {
	machine, isMachine := spec.(*MachineSpec)
	isRequest := c.kind.Kind == "TalosOperation" || c.kind.Kind == "TalosAccessRequest"

	return effect{changesSpec: true, edits: !isRequest, decides: isMachine && machine.approved()}
}

func (c creations[S, T, R]) decode(request *admission.Request) (*object[S, T], error) {
	if request.Operation != admissionv1.Create {
		return nil, fmt.Errorf("the peer supports only creations of %s", c.kind.Kind)
	}

	created := &object[S, T]{}

	return created, c.decoder.DecodeRaw(request.Object, created)
}

// decide checks the caller's rights before anything else, so that the response reveals nothing without them.
func (c creations[S, T, R]) decide(ctx context.Context, request *admissionv1.AdmissionRequest, annotations map[string]string, spec rules) ([]string, error) {
	if request.Namespace != c.namespace {
		return nil, apierrors.NewInvalid(c.kind, request.Name, field.ErrorList{field.Invalid(
			field.NewPath("metadata", "namespace"), request.Namespace, "Ichor reads its objects in namespace "+c.namespace+" only")})
	}

	for _, needed := range spec.needs(request.Name) {
		if err := c.checkNeed(ctx, request, needed); err != nil {
			return nil, err
		}
	}

	errs := append(validateStamps(request, annotations, nil, c.effect(spec)), spec.fields(c.dependencies)...)

	var warnings []string

	// References of an invalid object are not looked up.
	if len(errs) == 0 {
		errs, warnings = spec.lookUp(ctx, c.dependencies, request.Name)
	}

	if len(errs) > 0 {
		return nil, apierrors.NewInvalid(c.kind, request.Name, errs)
	}

	return warnings, nil
}

func (c creations[S, T, R]) checkNeed(ctx context.Context, request *admissionv1.AdmissionRequest, needed need) error {
	user := request.UserInfo.Username

	may, err := c.access.allowed(ctx, request.UserInfo, authorizationv1.ResourceAttributes{
		Namespace: request.Namespace,
		Verb:      needed.verb,
		Group:     needed.group,
		Resource:  needed.resource,
		Name:      needed.name,
	})
	if err != nil {
		return unknown("whether user %q has verb %q on %s could not be checked, so it is refused: %w", user, needed.verb, needed.resource, err)
	}

	if !may {
		return apierrors.NewForbidden(schema.GroupResource{Group: groupVersion.Group, Resource: c.kind.Kind}, request.Name,
			fmt.Errorf("user %q needs verb %q on %s %q in namespace %s (role %s has it)", user, needed.verb, needed.resource, needed.name, request.Namespace, needed.role))
	}

	return nil
}

// clusterOf returns the cluster that the object refers to.
func (a *dependencies) clusterOf(ctx context.Context, reference LocalReference) (*TalosCluster, field.ErrorList) {
	path := specPath.Child("clusterRef", "name")

	switch cluster, err := a.references.cluster(ctx, a.namespace, reference.Name); {
	case err != nil:
		return nil, field.ErrorList{field.InternalError(path, err)}
	case cluster == nil:
		return nil, field.ErrorList{field.NotFound(path, reference.Name)}
	default:
		return cluster, nil
	}
}

// useSecret returns the right to get a Secret that is read for the caller. Otherwise the webhook would be a confused deputy.
func useSecret(name string) need { return need{"get", "", "secrets", name, "ichor-admin"} }

// clusterID returns the ID in the status, or else the one in the bundle. It is empty if the Secret does not exist.
func (a *dependencies) clusterID(ctx context.Context, cluster *TalosCluster) (string, error) {
	if cluster.Status.ClusterID != "" {
		return cluster.Status.ClusterID, nil
	}

	id, err := a.references.bundle(ctx, a.namespace, cluster.Spec.SecretsBundleRef.Name)
	if apierrors.IsNotFound(err) || errors.Is(err, errNoBundle) {
		return "", nil
	}

	return id, err
}
