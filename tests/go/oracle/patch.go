package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"

	"github.com/siderolabs/talos/pkg/machinery/config"
	"github.com/siderolabs/talos/pkg/machinery/config/configloader"
	"github.com/siderolabs/talos/pkg/machinery/config/configpatcher"
	"github.com/siderolabs/talos/pkg/machinery/config/encoder"
)

// outcome is a configuration as Talos's own types encode it, or an error.
type outcome struct {
	Result string `json:"result,omitempty"`
	Error  string `json:"error,omitempty"`
}

// applyPatch runs Talos's own patcher. Like a node, it also loads the result, because a JSON patch alone does not check types.
func applyPatch(base, patch string) outcome {
	return attempt(func() (config.Provider, error) {
		provider, err := configloader.NewFromBytes([]byte(base))
		if err != nil {
			return nil, err
		}

		loaded, err := configpatcher.LoadPatch([]byte(patch))
		if err != nil {
			return nil, fmt.Errorf("load: %w", err)
		}

		patched, err := configpatcher.Apply(configpatcher.WithConfig(provider), []configpatcher.Patch{loaded})
		if err != nil {
			return nil, fmt.Errorf("apply: %w", err)
		}

		return patched.Config()
	})
}

// readConfig reads a configuration like a node.
func readConfig(text string) outcome {
	return attempt(func() (config.Provider, error) { return configloader.NewFromBytes([]byte(text)) })
}

// attempt encodes the configuration that load returns. A panic counts as a rejection.
func attempt(load func() (config.Provider, error)) (result outcome) {
	defer func() {
		if cause := recover(); cause != nil {
			result = outcome{Error: fmt.Sprintf("panic: %v", cause)}
		}
	}()

	provider, err := load()
	if err != nil {
		return outcome{Error: err.Error()}
	}

	text, err := provider.EncodeBytes(encoder.WithComments(encoder.CommentsDisabled))
	if err != nil {
		return outcome{Error: "encode: " + err.Error()}
	}

	return outcome{Result: string(text)}
}

func normalise(_ context.Context, args []string) (any, error) {
	if err := newFlags("normalise").parse(args); err != nil {
		return nil, err
	}

	return forEach(func(text string) (outcome, error) { return readConfig(text), nil })
}

// redact replaces everything that Talos itself treats as a secret.
func redact(_ context.Context, args []string) (any, error) {
	if err := newFlags("redact").parse(args); err != nil {
		return nil, err
	}

	return forEach(func(text string) (outcome, error) {
		return attempt(func() (config.Provider, error) {
			provider, err := configloader.NewFromBytes([]byte(text))
			if err != nil {
				return nil, err
			}

			return provider.RedactSecrets(replacement), nil
		}), nil
	})
}

// forEach reads a JSON list from stdin, and returns the result for each item.
func forEach[In, Out any](convert func(In) (Out, error)) (any, error) {
	var items []In

	if err := json.NewDecoder(os.Stdin).Decode(&items); err != nil {
		return nil, err
	}

	results := make([]Out, 0, len(items))

	for _, item := range items {
		result, err := convert(item)
		if err != nil {
			return nil, err
		}

		results = append(results, result)
	}

	return results, nil
}
