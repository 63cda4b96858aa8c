package main

import (
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// object is a stored object with a spec and the part of its status that the rules use.
type object[S, T any] struct {
	metav1.TypeMeta   `json:",inline"`
	metav1.ObjectMeta `json:"metadata,omitempty"`

	Spec   S `json:"spec"`
	Status T `json:"status,omitempty"`
}

// DeepCopyObject shares the pointers in spec and status, because objects are never changed after they are read.
func (o *object[S, T]) DeepCopyObject() runtime.Object {
	out := *o
	o.ObjectMeta.DeepCopyInto(&out.ObjectMeta)

	return &out
}

// list is a list of objects from the cache or the API server.
type list[O any] struct {
	metav1.TypeMeta `json:",inline"`
	metav1.ListMeta `json:"metadata,omitempty"`

	Items []O `json:"items"`
}

// DeepCopyObject shares the items for the same reason.
func (l *list[O]) DeepCopyObject() runtime.Object {
	out := *l

	return &out
}

type (
	// TalosCluster is a cluster that Ichor manages.
	TalosCluster = object[ClusterSpec, ClusterStatus]
	// TalosMachine is a machine, approved or not.
	TalosMachine = object[MachineSpec, MachineStatus]
	// TalosOperation is an operation on a cluster or a machine.
	TalosOperation = object[OperationSpec, OperationStatus]
	// TalosStorage configures volumes of machines.
	TalosStorage = object[StorageSpec, struct{}]
)

// addObjects registers the kinds that are read or decoded.
func addObjects(scheme *runtime.Scheme) {
	for kind, types := range map[string][2]runtime.Object{
		"TalosAccessRequest": {&object[AccessRequestSpec, struct{}]{}, nil},
		"TalosCluster":       {&TalosCluster{}, &list[TalosCluster]{}},
		"TalosConfigPatch":   {&object[ConfigPatchSpec, struct{}]{}, nil},
		"TalosEtcdBackup":    {&object[BackupSpec, struct{}]{}, nil},
		"TalosMachine":       {&TalosMachine{}, &list[TalosMachine]{}},
		"TalosOperation":     {&TalosOperation{}, &list[TalosOperation]{}},
		"TalosStorage":       {&TalosStorage{}, &list[TalosStorage]{}},
	} {
		scheme.AddKnownTypeWithName(groupVersion.WithKind(kind), types[0])

		if types[1] != nil {
			scheme.AddKnownTypeWithName(groupVersion.WithKind(kind+"List"), types[1])
		}
	}
}
