package main

import (
	"bytes"
	_ "embed"
	"encoding/json"
	"errors"
	"slices"
	"strings"
)

// These have the structure of the documents of Talos 1.14, and what 1.15 adds to it. Their types are not published yet.
var (
	//go:embed config-v1.14.schema.json
	newerSchema []byte
	//go:embed config-v1.15.schema.json
	newestSchema []byte
)

// newerFields are the types that the schemas cannot express, or have wrong. Fields that replace older ones are assumed to merge like those.
var newerFields = map[string]string{
	"container.ContainerDependsOn.containers": "[]any",
	"container.ContainerDependsOn.networks":   "[]string",
	"container.UserVolumeMount.options":       "[]string",

	"k8s.KubeAuditPolicyConfigV1Alpha1.configuration": "object replace",

	"k8s.KubeNetworkConfigV1Alpha1.podSubnets":     "[]string replace",
	"k8s.KubeNetworkConfigV1Alpha1.serviceSubnets": "[]string replace",

	"cri.SeccompProfileConfigV1Alpha1.profile":               "object replace",
	"network.LinkIngressConfigV1Alpha1.destinationAddresses": "[]string replace",
}

// newerLinks are the kinds of links that the published types lack. No two links may have the same name.
var newerLinks = []string{"MacVLANConfig", "VXLANConfig", "VethConfig"}

// newerStructure returns both schemas as one.
func newerStructure() (jsonSchema, error) {
	var all, added jsonSchema

	if err := errors.Join(json.Unmarshal(newerSchema, &all), json.Unmarshal(newestSchema, &added)); err != nil {
		return all, err
	}

	all.OneOf = append(all.OneOf, added.OneOf...)

	for name, definition := range added.Defs {
		known, ok := all.Defs[name]
		if !ok {
			all.Defs[name] = definition

			continue
		}

		for field, property := range definition.Properties {
			property.Enum = append(known.Properties[field].Enum, property.Enum...)
			known.Properties[field] = property
		}
	}

	return all, nil
}

// addNewer adds the kinds and the fields that the published types lack.
func (d *dumper) addNewer(all jsonSchema) error {
	for _, ref := range all.OneOf {
		if err := d.kind(ref.name(), all); err != nil {
			return err
		}
	}

	const features = "v1alpha1.FeaturesConfig"
	if err := d.newer(features, all); err != nil {
		return err
	}

	links := slices.Concat(d.Kinds["LinkConfig"].Conflicts, []string{"LinkConfig"}, newerLinks)

	for _, kind := range newerLinks {
		entry := d.Kinds[kind]
		entry.Conflicts = slices.DeleteFunc(slices.Clone(links), func(other string) bool { return other == kind })
		d.Kinds[kind] = entry
	}

	return nil
}

// jsonSchema contains the parts of JSON Schema that the newer structure uses.
type jsonSchema struct {
	Ref        string                `json:"$ref"`
	Defs       map[string]jsonSchema `json:"$defs"`
	OneOf      []jsonSchema          `json:"oneOf"`
	Type       string                `json:"type"`
	Enum       []string              `json:"enum"`
	Items      *jsonSchema           `json:"items"`
	Properties map[string]jsonSchema `json:"properties"`
	Pattern    map[string]jsonSchema `json:"patternProperties"`
	Additional json.RawMessage       `json:"additionalProperties"`
}

func (s jsonSchema) name() string { return strings.TrimPrefix(s.Ref, "#/$defs/") }

// kind adds a kind of the newer schema, or the new fields of a published kind.
func (d *dumper) kind(name string, all jsonSchema) error {
	definition := all.Defs[name]
	kinds := definition.Properties["kind"].Enum

	if len(kinds) != 1 { // the main document
		return nil
	}

	if _, published := d.Kinds[kinds[0]]; !published {
		_, named := definition.Properties["name"]
		d.Kinds[kinds[0]] = kindEntry{Type: name, Named: named}
	}

	return d.newer(name, all)
}

// newer adds the missing fields of a struct and their types.
func (d *dumper) newer(name string, all jsonSchema) error {
	fields := d.Structs[name]
	if fields == nil {
		fields = map[string]string{}
		d.Structs[name] = fields
	}

	for field, definition := range all.Defs[name].Properties {
		inner := definition
		if definition.Items != nil {
			inner = *definition.Items
		}

		if inner.Ref != "" && strings.Contains(fields[field], inner.name()) {
			if err := d.newer(inner.name(), all); err != nil {
				return err
			}
		}

		d.newerNames(fields[field], inner.Enum)

		if fields[field] != "" {
			continue
		}

		fields[field] = "any" // its type may refer to this struct

		notation, err := d.newerType(name+"."+field, definition, all)
		if err != nil {
			return err
		}

		fields[field] = notation
	}

	return nil
}

// newerNames adds the new names of an enumeration.
func (d *dumper) newerNames(notation string, names []string) {
	known := d.Enums[strings.TrimLeft(notation, "*[]")]
	if known == nil {
		return
	}

	for _, name := range names {
		if !slices.Contains(known, name) {
			known = slices.Insert(known, 1, name)
		}
	}

	d.Enums[strings.TrimLeft(notation, "*[]")] = known
}

// newerType converts a type of JSON Schema to the notation of the table. The schema does not show whether Go has a pointer. Booleans are
// assumed to be pointers, so that a patch without them does not change them.
func (d *dumper) newerType(path string, s jsonSchema, all jsonSchema) (string, error) {
	if notation, ok := newerFields[path]; ok {
		return notation, nil
	}

	switch {
	case s.Ref != "":
		return "*" + s.name(), d.newer(s.name(), all)
	case s.Type == "boolean":
		return "*bool", nil
	case s.Type == "integer":
		return "int64", nil
	case s.Type == "string" || s.Enum != nil:
		return "string", nil
	case s.Type == "array" && s.Items != nil:
		inner, err := d.newerType(path+"[]", *s.Items, all)

		return "[]" + strings.TrimPrefix(inner, "*"), err
	case s.Type == "object" && s.Properties != nil:
		all.Defs[path] = s

		return "*" + path, d.newer(path, all)
	case s.Type == "object" && s.Pattern != nil:
		inner, err := d.newerType(path+"{}", s.Pattern[".*"], all)

		return "map[]" + inner, err
	case s.Type == "object" && bytes.Contains(s.Additional, []byte("oneOf")):
		return "args", nil
	case s.Type == "object":
		return "object", nil
	default:
		return "any", nil
	}
}
