package main

import (
	"context"
	"encoding"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"
	_ "unsafe" // for go:linkname

	"github.com/siderolabs/talos/pkg/machinery/config/config"
	"github.com/siderolabs/talos/pkg/machinery/config/container"
	"github.com/siderolabs/talos/pkg/machinery/config/types/v1alpha1"
	"github.com/siderolabs/talos/pkg/machinery/gendata"
)

// table has the facts about Talos's documents: the fields of a struct, their types, and how two values are merged. The crate
// ichor-machineconfig contains it as data.
type table struct {
	Library string               `json:"library"`
	Kinds   map[string]kindEntry `json:"kinds"`
	// Structs has the type of each field, followed by the values of its tags merge and talos.
	Structs map[string]map[string]string `json:"structs"`
	Lists   map[string]listEntry         `json:"lists"`
	Enums   map[string][]string          `json:"enums"`
	// Shorthands are structs that may be written as the value of this field.
	Shorthands map[string]string `json:"shorthands"`
	// Switches are the methods of a contract, each with the contracts that change its result.
	Switches map[string][]string `json:"switches"`
	// Unknown are types that merge or read YAML in a way for which the table has no word.
	Unknown []string `json:"unknown"`
}

// kindEntry is one kind of document. The main document has the kind v1alpha1.
type kindEntry struct {
	Type             string   `json:"type"`
	Named            bool     `json:"named,omitempty"`
	Conflicts        []string `json:"conflicts,omitempty"`
	ControlPlaneOnly bool     `json:"controlPlaneOnly,omitempty"`
	// ReplacesFields says that Talos rejects some fields of the main document beside the kind.
	ReplacesFields bool            `json:"replacesFields,omitempty"`
	Redacted       []redactedField `json:"redacted,omitempty"`
}

// listEntry is a list whose items are merged by the first of these fields that the item of the patch has.
type listEntry struct {
	Of      string   `json:"of"`
	By      []string `json:"by"`
	Replace bool     `json:"replace,omitempty"`
	// Unnamed says that items without these fields are appended, instead of matching each other.
	Unnamed bool `json:"unnamed,omitempty"`
}

// keyed are the lists with their own merge function. Reflection finds the function, but not the fields that it compares.
var keyed = map[string]listEntry{
	"v1alpha1.NetworkDeviceList":         {By: []string{"interface", "deviceSelector"}, Unnamed: true},
	"v1alpha1.VlanList":                  {By: []string{"vlanId"}},
	"v1alpha1.AdmissionPluginConfigList": {By: []string{"name"}},
	"extensions.ConfigFileList":          {By: []string{"mountPath"}},
	"hypervisor.VirtualMachineDiskList":  {By: []string{"name"}, Unnamed: true},
	"security.ImageVerificationRules":    {By: []string{"image"}, Replace: true},
}

// leaves are types that are structs in Go but not in YAML, or that parse text themselves.
var leaves = map[string]string{
	"time.Duration":                   "duration",
	"v1alpha1.Base64Bytes":            "bytes",
	"v1alpha1.Endpoint":               "url",
	"meta.URL":                        "url",
	"meta.Unstructured":               "object",
	"meta.Args":                       "args",
	"block.UserVolumeMountMode":       "octal",
	"v1alpha1.DiskSize":               "disksize",
	"v1alpha1.InstallDiskSizeMatcher": "diskmatcher",
	"meta.Size":                       "size",
	"meta.ByteSize":                   "bytesize",
	"network.PortRange":               "portrange",
	"meta.Prefix":                     "prefix",
	"meta.Addr":                       "address",
	"meta.AddrPort":                   "addressport",
	"netip.Prefix":                    "prefix",
	"netip.Addr":                      "address",
	"netip.AddrPort":                  "addressport",
	"nethelpers.HardwareAddr":         "hardwareaddress",
	"cel.Expression":                  "cel",

	// Certificates and keys have no named fields that a patch could delete, and reading a value sets all of them.
	"x509.PEMEncodedCertificate":       "pem:crt",
	"x509.PEMEncodedKey":               "pem:key",
	"x509.PEMEncodedCertificateAndKey": "pem:crt,key",
}

// trimmed are strings from which Talos removes leading spaces.
var trimmed = map[string]string{"v1alpha1.ClusterInlineManifest.contents": "trimmed"}

// shorthands are structs that also read a text, as the value of this field.
var shorthands = map[string]string{"container.ContainerDependency": "name", "container.ContainerSeccomp": "type"}

// Talos keeps the list of its kinds in an internal package.
//
//go:linkname registeredKinds github.com/siderolabs/talos/pkg/machinery/config/internal/registry.Kinds
func registeredKinds() []string

//go:linkname registeredDocument github.com/siderolabs/talos/pkg/machinery/config/internal/registry.New
func registeredDocument(kind, version string) (config.Document, error)

// newDocument returns an empty document of a registered kind.
func newDocument(kind string) config.Document {
	document, err := registeredDocument(kind, "v1alpha1")
	if err != nil {
		panic(err) // every kind has this version
	}

	return document
}

func schema(_ context.Context, args []string) (any, error) {
	if err := newFlags("schema").parse(args); err != nil {
		return nil, err
	}

	return facts()
}

// facts returns the whole table.
func facts() (table, error) {
	result := types()
	result.Switches = switches()

	for kind, entry := range result.Kinds {
		var err error

		if entry.Redacted, err = result.redactedFields(kind); err != nil {
			return result, fmt.Errorf("%s: %w", kind, err)
		}

		result.Kinds[kind] = entry
	}

	return result, nil
}

// types returns the part of the table that reflection finds.
func types() table {
	result := table{
		Library:    strings.TrimSpace(gendata.VersionTag),
		Kinds:      map[string]kindEntry{},
		Structs:    map[string]map[string]string{},
		Lists:      map[string]listEntry{},
		Enums:      map[string][]string{},
		Shorthands: shorthands,
		Unknown:    []string{},
	}

	for _, kind := range registeredKinds() {
		document := newDocument(kind)
		entry := kindEntry{Type: result.goType(reflect.TypeOf(document).Elem())}
		_, entry.Named = document.(config.NamedDocument)
		_, entry.ControlPlaneOnly = document.(container.ControlplaneOnlyConfig)
		_, entry.ReplacesFields = document.(container.V1Alpha1ConflictValidator)

		if conflicting, ok := document.(config.ConflictingDocument); ok {
			entry.Conflicts = conflicting.ConflictsWithKinds()
		}

		result.Kinds[kind] = entry
	}

	return result
}

// withoutTags returns the type in the notation of a field.
func withoutTags(notation string) string {
	plain, _, _ := strings.Cut(notation, " ")

	return plain
}

// goType converts a type to the notation of the table and adds the structs that it refers to.
func (d *table) goType(t reflect.Type) string {
	name := t.String()

	if leaf, ok := leaves[name]; ok {
		return leaf
	}

	if _, merges := reflect.PointerTo(t).MethodByName("Merge"); merges {
		return d.goList(t)
	}

	if names := enumNames(t); names != nil {
		d.Enums[name] = names

		return name
	}

	if readsText(t) && shorthands[name] == "" && t != reflect.TypeFor[v1alpha1.ClusterInlineManifests]() {
		return d.unknown(t)
	}

	switch t.Kind() {
	case reflect.Pointer:
		return "*" + d.goType(t.Elem())
	case reflect.Slice:
		return "[]" + d.goType(t.Elem())
	case reflect.Map:
		return "map[]" + d.goType(t.Elem())
	case reflect.Struct:
		return d.goStruct(t)
	case reflect.Interface:
		return "any"
	case reflect.String, reflect.Bool,
		reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64,
		reflect.Float32, reflect.Float64:
		return t.Kind().String()
	default:
		return d.unknown(t)
	}
}

func (d *table) unknown(t reflect.Type) string {
	if !slices.Contains(d.Unknown, t.String()) {
		d.Unknown = append(d.Unknown, t.String())
	}

	return "any"
}

func (d *table) goList(t reflect.Type) string {
	entry, ok := keyed[t.String()]
	if !ok {
		return d.unknown(t)
	}

	entry.Of = d.goType(t.Elem())
	d.Lists[t.String()] = entry

	return t.String()
}

func (d *table) goStruct(t reflect.Type) string {
	name := t.String()

	if d.Structs[name] != nil {
		return name
	}

	fields := map[string]string{}
	d.Structs[name] = fields

	for field := range t.Fields() {
		key, isInline := yamlKey(field)

		switch {
		case isInline:
			maps.Copy(fields, d.Structs[d.goType(field.Type)])
		case trimmed[name+"."+key] != "":
			fields[key] = trimmed[name+"."+key]
		case key != "":
			tags := splitWords(field.Tag.Get("merge") + "," + field.Tag.Get("talos"))
			fields[key] = strings.Join(append([]string{d.goType(field.Type)}, tags...), " ")
		}
	}

	return name
}

// yamlKey returns the name of a field in YAML, which is empty if it has none.
func yamlKey(field reflect.StructField) (key string, isInline bool) {
	key, options, _ := strings.Cut(field.Tag.Get("yaml"), ",")

	switch {
	case key == "-" || !field.IsExported():
		return "", false
	case strings.Contains(options, "inline"):
		return "", true
	case key == "":
		return strings.ToLower(field.Name), false
	default:
		return key, false
	}
}

func readsText(t reflect.Type) bool {
	pointer := reflect.PointerTo(t)
	_, yaml := pointer.MethodByName("UnmarshalYAML")

	return yaml || pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// enumNames returns the names of an enumeration, starting with that of its zero value, which is empty if it has none.
func enumNames(t reflect.Type) []string {
	if t == reflect.TypeFor[time.Duration]() || !readsText(t) || !slices.Contains([]reflect.Kind{
		reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64,
		reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64,
	}, t.Kind()) {
		return nil
	}

	var names []string

	for i := range int64(1 << 16) {
		value := reflect.New(t)

		if value.Elem().CanInt() {
			if value.Elem().OverflowInt(i) {
				break
			}

			value.Elem().SetInt(i)
		} else {
			if value.Elem().OverflowUint(uint64(i)) {
				break
			}

			value.Elem().SetUint(uint64(i))
		}

		text, ok := value.Elem().Interface().(fmt.Stringer)
		if !ok {
			return nil
		}

		again := reflect.New(t)

		if again.Interface().(encoding.TextUnmarshaler).UnmarshalText([]byte(text.String())) == nil &&
			again.Elem().Equal(value.Elem()) {
			names = append(names, text.String())
		} else if i == 0 {
			names = append(names, "")
		}
	}

	// Some enumerations read an empty text as their zero value. In the table, their last name is empty.
	if names[0] != "" && reflect.New(t).Interface().(encoding.TextUnmarshaler).UnmarshalText(nil) == nil {
		names = append(names, "")
	}

	return names
}
