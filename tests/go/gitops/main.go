// Command gitops stands in for Flux and Argo CD. It reads a request as JSON on standard input.
//
//	gitops sync             applies a commit to the cluster in KUBECONFIG, with Flux's own library
//	gitops health FOLDER    judges objects with the health checks in manifests/gitops
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	input := json.NewDecoder(os.Stdin)
	switch {
	case len(args) == 1 && args[0] == "sync":
		var request commit
		if err := input.Decode(&request); err != nil {
			return err
		}
		return request.sync()
	case len(args) == 2 && args[0] == "health":
		var objects []map[string]any
		if err := input.Decode(&objects); err != nil {
			return err
		}
		return printHealth(args[1], objects)
	}
	return errors.New("usage: gitops sync | health FOLDER")
}
