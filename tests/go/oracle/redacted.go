package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/siderolabs/talos/pkg/machinery/config/configloader"
	"github.com/siderolabs/talos/pkg/machinery/config/encoder"
	"go.yaml.in/yaml/v4"
)

// replacement is what Talos writes instead of a secret.
const replacement = "******"

// redactedField is a field in which Talos hides a secret.
type redactedField struct {
	// Path has * for any item of a list, and for any key of a map.
	Path string `json:"path"`
	// If is a field at the top of the document that must be true.
	If string `json:"if,omitempty"`
	// Example is set if Talos hides only a part of the text, and is such a text.
	Example string `json:"example,omitempty"`
}

// redactedFields finds the fields of a kind that Talos hides. Talos has no list of them, so it gets documents to redact: one with every
// field, the same with each of its switches on, and the library's examples, which have secrets in URLs and in maps without a type.
func (d *table) redactedFields(kind string) ([]redactedField, error) {
	root := d.Kinds[kind].Type
	full := madeDocument(kind, d.filled(root, "").(map[string]any))
	found := map[string]redactedField{}

	search := func(document map[string]any, condition string) error {
		before, after, err := redaction(document)
		d.compareRedacted(root, nil, before, after, func(field redactedField) {
			if _, known := found[field.Path]; !known {
				field.If = condition
				found[field.Path] = field
			}
		})

		return err
	}

	for _, document := range append([]map[string]any{full}, kindExamples(kind)...) {
		// The switches are tried one by one below.
		maps.DeleteFunc(document, func(_ string, value any) bool { return value == true })

		if err := search(document, ""); err != nil {
			return nil, err
		}
	}

	for _, key := range slices.Sorted(maps.Keys(d.Structs[root])) {
		if strings.TrimPrefix(withoutTags(d.Structs[root][key]), "*") == "bool" {
			switched := maps.Clone(full)
			switched[key] = true

			if err := search(switched, key); err != nil {
				return nil, err
			}
		}
	}

	return slices.SortedFunc(maps.Values(found), func(a, b redactedField) int { return strings.Compare(a.Path, b.Path) }), nil
}

// redaction returns a document as Talos writes it, without and with redaction.
func redaction(document map[string]any) (before, after any, err error) {
	provider, err := configloader.NewFromBytes([]byte(text(document)))
	if err != nil {
		return nil, nil, err
	}

	plain, err := provider.EncodeBytes(encoder.WithComments(encoder.CommentsDisabled))
	if err != nil {
		return nil, nil, err
	}

	redacted, err := provider.RedactSecrets(replacement).EncodeBytes(encoder.WithComments(encoder.CommentsDisabled))
	if err != nil {
		return nil, nil, err
	}

	if err := yaml.Unmarshal(plain, &before); err != nil {
		return nil, nil, err
	}

	return before, after, yaml.Unmarshal(redacted, &after)
}

// compareRedacted reports the places in which two values of a type differ. A map whose keys differ is reported as a whole.
func (d *table) compareRedacted(notation string, path []string, before, after any, report func(redactedField)) {
	notation = strings.TrimPrefix(withoutTags(notation), "*")
	field := redactedField{Path: strings.Join(path, ".")}

	switch before := before.(type) {
	case []any:
		items, _ := after.([]any)
		of := strings.TrimPrefix(notation, "[]")

		if list, ok := d.Lists[notation]; ok {
			of = list.Of
		}

		for i := range min(len(before), len(items)) {
			d.compareRedacted(of, append(path, "*"), before[i], items[i], report)
		}
	case map[string]any:
		fields, _ := after.(map[string]any)

		for key, value := range before {
			of, isMap := strings.CutPrefix(notation, "map[]")

			switch _, stays := fields[key]; {
			case !stays:
				report(field)
			case isMap:
				d.compareRedacted(of, append(path, "*"), value, fields[key], report)
			default:
				d.compareRedacted(d.Structs[notation][key], append(path, key), value, fields[key], report)
			}
		}
	default:
		if before == after {
			return
		}

		if notation == "url" {
			field.Example = fmt.Sprint(before)
		}

		report(field)
	}
}

// filled returns a value of a type in which every field is set. A text is its own path, because some names may not be equal.
func (d *table) filled(notation, path string) any {
	notation = strings.TrimPrefix(withoutTags(notation), "*")
	if notation == "string" {
		return path
	}

	if inner, ok := strings.CutPrefix(notation, "map[]"); ok {
		return map[string]any{"a": d.filled(inner, path)}
	}

	if inner, ok := strings.CutPrefix(notation, "[]"); ok {
		return []any{d.filled(inner, path)}
	}

	if list, ok := d.Lists[notation]; ok {
		return []any{d.filled(list.Of, path)}
	}

	if names, ok := d.Enums[notation]; ok {
		return names[min(1, len(names)-1)]
	}

	made := map[string]any{}

	if keys, ok := strings.CutPrefix(notation, "pem:"); ok {
		for _, key := range splitWords(keys) {
			made[key] = d.filled("bytes", path)
		}

		return made
	}

	fields, isStruct := d.Structs[notation]
	if !isStruct {
		return samplesOf(notation)[0]
	}

	for key, inner := range fields {
		if !slices.Contains([]string{"apiVersion", "kind", "version"}, key) {
			made[key] = d.filled(inner, path+key)
		}
	}

	return made
}
