package main

import (
	"context"
	"encoding/json"
	"maps"
	"reflect"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	kubelet "k8s.io/kubelet/config/v1beta1"
)

// kubeletTable describes the type into which Talos decodes the kubelet's settings, in the notation of table.
type kubeletTable struct {
	Source  string                       `json:"source"`
	Structs map[string]map[string]string `json:"structs"`
}

func kubeletSchema(_ context.Context, args []string) (any, error) {
	if err := newFlags("kubelet-schema").parse(args); err != nil {
		return nil, err
	}

	result := kubeletTable{Source: "k8s.io/kubelet/config/v1beta1, by reflection", Structs: map[string]map[string]string{}}
	result.notation(reflect.TypeFor[kubelet.KubeletConfiguration]())

	return result, nil
}

// notation converts a type that is read from JSON, and adds the structs that it refers to.
func (k kubeletTable) notation(t reflect.Type) string {
	switch {
	case t == reflect.TypeFor[metav1.Duration]():
		return "duration"
	case reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]()):
		// A quantity, for example, may be a text or a number.
		return "any"
	}

	switch t.Kind() {
	case reflect.Pointer:
		return k.notation(t.Elem())
	case reflect.Slice:
		return "[]" + k.notation(t.Elem())
	case reflect.Map:
		return "map[]" + k.notation(t.Elem())
	case reflect.Struct:
		name := "kubelet." + t.Name()
		k.Structs[name] = k.fields(t)

		return name
	default:
		return t.Kind().String()
	}
}

func (k kubeletTable) fields(t reflect.Type) map[string]string {
	fields := map[string]string{}

	for field := range t.Fields() {
		name, _, _ := strings.Cut(field.Tag.Get("json"), ",")

		if name == "" && field.Anonymous {
			maps.Copy(fields, k.fields(field.Type))
		} else {
			fields[name] = k.notation(field.Type)
		}
	}

	return fields
}
