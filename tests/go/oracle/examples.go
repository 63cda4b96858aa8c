package main

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/siderolabs/talos/pkg/machinery/config/encoder"
	"github.com/siderolabs/talos/pkg/machinery/config/types/v1alpha1"
	"go.yaml.in/yaml/v4"
)

// example is a patch with one of the examples in Talos's documentation.
type example struct {
	// Name has the kind, and the path of the field if the example is that of a field.
	Name  string `json:"name"`
	Patch string `json:"patch"`
	// Error is why Talos rejects the base with this patch.
	Error string `json:"error,omitempty"`
}

func examples(_ context.Context, args []string) (any, error) {
	set := newFlags("examples")
	file := set.require("base", "machine configuration with which Talos validates each example")

	if err := set.parse(args); err != nil {
		return nil, err
	}

	base, err := readInput(*file)
	if err != nil {
		return nil, err
	}

	var all []example

	add := func(name string, document map[string]any) {
		patched := applyPatch(string(base), text(document))
		if patched.Error == "" {
			patched.Error = validate([]byte(patched.Result)).Error
		}

		all = append(all, example{Name: name, Patch: text(document), Error: patched.Error})
	}

	for _, kind := range registeredKinds() {
		whole := kindExamples(kind)

		for _, document := range whole {
			add(kind, document)
		}

		for _, field := range fieldExamples(kind) {
			// The example of a field lacks the other fields that its kind requires.
			if _, hasKind := field.document["kind"]; hasKind && len(whole) > 0 {
				field.document = overlaid(whole[0], field.document).(map[string]any)
			}

			add(kind+" "+field.path, field.document)
		}
	}

	return all, nil
}

// overlaid returns base with the values of top. The first items of two lists of maps are combined.
func overlaid(base, top any) any {
	baseFields, _ := base.(map[string]any)
	baseItems, _ := base.([]any)

	if fields, ok := top.(map[string]any); ok && baseFields != nil {
		result := maps.Clone(baseFields)

		for key, value := range fields {
			result[key] = overlaid(baseFields[key], value)
		}

		return result
	}

	if items, ok := top.([]any); ok && len(items) == 1 && len(baseItems) > 0 {
		return []any{overlaid(baseItems[0], items[0])}
	}

	return top
}

// kindExamples returns the examples of a whole kind.
func kindExamples(kind string) []map[string]any {
	var documents []map[string]any

	if documented, ok := newDocument(kind).(encoder.Documented); ok {
		for _, one := range documented.Doc().Examples {
			documents = append(documents, plainValue(one.GetValue()).(map[string]any))
		}
	}

	return documents
}

// fieldExample is a document with only the example of one field.
type fieldExample struct {
	path     string
	document map[string]any
}

// fieldExamples returns the examples of all fields of a kind, and of their types.
func fieldExamples(kind string) []fieldExample {
	var found []fieldExample

	walkExamples(reflect.TypeOf(newDocument(kind)).Elem(), nil, func(path []string, value any) {
		if len(path) == 0 || value == nil {
			return
		}

		for _, part := range slices.Backward(path) {
			if part == "[]" {
				value = []any{value}
			} else {
				value = map[string]any{part: value}
			}
		}

		document := value.(map[string]any)
		if kind != v1alpha1.Version {
			document = madeDocument(kind, document)
		}

		found = append(found, fieldExample{strings.Join(path, "."), document})
	})

	return found
}

// walkExamples visits the examples of a type and of all fields below it.
func walkExamples(t reflect.Type, path []string, visit func(path []string, value any)) {
	below := func(part string) []string { return append(slices.Clone(path), part) }

	switch {
	case leaves[t.String()] != "":
	case t.Kind() == reflect.Pointer:
		walkExamples(t.Elem(), path, visit)
	case t.Kind() == reflect.Slice:
		walkExamples(t.Elem(), below("[]"), visit)
	case t.Kind() == reflect.Map:
		walkExamples(t.Elem(), below("example"), visit)
	case t.Kind() == reflect.Struct:
		doc := &encoder.Doc{}
		if documented, ok := reflect.New(t).Interface().(encoder.Documented); ok {
			doc = documented.Doc()
		}

		for field := range t.Fields() {
			key, isInline := yamlKey(field)
			if isInline {
				walkExamples(field.Type, path, visit)
			}

			if key == "" {
				continue
			}

			if at := slices.IndexFunc(doc.Fields, func(d encoder.Doc) bool { return d.Name == key }); at >= 0 {
				for _, one := range doc.Fields[at].Examples {
					visit(below(key), plainValue(one.GetValue()))
				}
			}

			walkExamples(field.Type, below(key), visit)
		}
	}
}

// plainValue converts a value to the maps, lists and scalars that Talos writes for it. Octal numbers keep their spelling.
func plainValue(value any) any {
	written, err := encoder.NewEncoder(value, encoder.WithComments(encoder.CommentsDisabled)).Encode()
	if err != nil {
		panic(err) // Talos writes its documentation in this way
	}

	var node yaml.Node

	if err := yaml.Unmarshal(written, &node); err != nil {
		panic(err)
	}

	return plainNode(node.Content[0])
}

func plainNode(node *yaml.Node) any {
	switch {
	case node.Kind == yaml.MappingNode:
		fields := map[string]any{}

		for pair := range slices.Chunk(node.Content, 2) {
			fields[pair[0].Value] = plainNode(pair[1])
		}

		return fields
	case node.Kind == yaml.SequenceNode:
		items := []any{}

		for _, item := range node.Content {
			items = append(items, plainNode(item))
		}

		return items
	case node.ShortTag() == "!!int" && strings.HasPrefix(node.Value, "0o"):
		return node
	default:
		var value any

		if err := node.Decode(&value); err != nil {
			panic(err)
		}

		return value
	}
}

// examplePairs patches examples of each kind with other examples of the same document.
func (g *generator) examplePairs() {
	for _, kind := range registeredKinds() {
		documents := kindExamples(kind)

		for _, field := range fieldExamples(kind) {
			documents = append(documents, field.document)
		}

		for range 2 * len(documents) {
			base, patch := maps.Clone(documents[g.IntN(len(documents))]), maps.Clone(documents[g.IntN(len(documents))])

			if g.Kinds[kind].Named {
				base["name"], patch["name"] = "one", "one"
			}

			if kind == v1alpha1.Version {
				base["version"], patch["version"] = kind, kind
			}

			g.add("examples of "+kind, base, patch)
		}
	}
}
