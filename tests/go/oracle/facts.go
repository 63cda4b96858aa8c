package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// writeFacts updates the generated files of the crate ichor-machineconfig.
func writeFacts(ctx context.Context, args []string) (any, error) {
	set := newFlags("write-facts")
	folder := set.require("folder", "folder with the files of the last run")

	if err := set.parse(args); err != nil {
		return nil, err
	}

	in := func(name string) string { return filepath.Join(*folder, name) }

	var (
		earlier table
		since   map[string][]string
	)

	if err := errors.Join(readJSON(in("talos.json"), &earlier), readJSON(in("since.json"), &since)); err != nil {
		return nil, err
	}

	current, err := facts()
	if err != nil {
		return nil, err
	}

	kubelet, err := kubeletSchema(ctx, nil)
	if err != nil {
		return nil, err
	}

	all := contracts()

	// The library does not say which release has introduced a setting. What the last table lacks is taken to be new in this one.
	if added := current.namesMissingIn(earlier); len(added) > 0 {
		newest := all[len(all)-1].String()
		since[newest] = slices.Compact(slices.Sorted(slices.Values(append(since[newest], added...))))
	}

	for _, contract := range all {
		for _, role := range []string{"controlplane", "worker"} {
			text, err := sample(contract, role)
			if err != nil {
				return nil, err
			}

			if err := os.WriteFile(in(fmt.Sprintf("samples/%s-%s.yaml", contract, role)), text, 0o644); err != nil {
				return nil, err
			}
		}
	}

	err = errors.Join(writeJSON(in("talos.json"), current), writeJSON(in("since.json"), since), writeJSON(in("kubelet.json"), kubelet))

	return map[string]string{"library": current.Library}, err
}

// namesMissingIn returns the new kinds, and the new fields of structs that the other table has, as package.Struct.field.
func (d *table) namesMissingIn(other table) []string {
	var names []string

	for kind := range d.Kinds {
		if _, known := other.Kinds[kind]; !known {
			names = append(names, kind)
		}
	}

	for name, fields := range d.Structs {
		for key := range fields {
			if known := other.Structs[name]; known != nil && known[key] == "" {
				names = append(names, name+"."+key)
			}
		}
	}

	return names
}

func readJSON(file string, into any) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}

	return json.Unmarshal(text, into)
}

func writeJSON(file string, value any) error {
	text, err := json.MarshalIndent(value, "", "  ")
	if err != nil {
		return err
	}

	return os.WriteFile(file, append(text, '\n'), 0o644)
}
