package main

import (
	"context"
	"encoding/json"

	"github.com/siderolabs/talos/pkg/machinery/cel"
	"github.com/siderolabs/talos/pkg/machinery/cel/celenv"
)

// checkSelectors validates each expression of a JSON list as the disk selector of a volume. It returns Talos's errors, and an empty string
// for a valid expression.
func checkSelectors(_ context.Context, args []string) (any, error) {
	set := newFlags("check-selectors")
	file := set.require("file", `JSON list of expressions, "-" for stdin`)

	if err := set.parse(args); err != nil {
		return nil, err
	}

	text, err := readInput(*file)
	if err != nil {
		return nil, err
	}

	var expressions []string

	if err := json.Unmarshal(text, &expressions); err != nil {
		return nil, err
	}

	messages := make([]string, len(expressions))

	for i, expression := range expressions {
		if _, err := cel.ParseBooleanExpression(expression, celenv.DiskLocator()); err != nil {
			messages[i] = err.Error()
		}
	}

	return messages, nil
}
