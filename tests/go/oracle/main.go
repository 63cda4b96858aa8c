// Command oracle runs Talos's own published Go code (its machinery module). It creates secrets bundles and machine configurations,
// validates configurations, checks client certificates, and calls nodes with Talos's own client. Ichor is written in Rust, and its tests
// compare its results with those of Talos.
//
// Every command prints one JSON document on stdout. Exit code 0 means success or a valid input. 1 means a failure or an invalid input, with
// the reason in the document. 2 means a mistake on the command line.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

// errRejected is returned with a report that is printed as a whole, although the input is invalid.
var errRejected = errors.New("rejected")

// command runs a subcommand. Its result is printed as JSON.
type command func(ctx context.Context, args []string) (any, error)

var commands = map[string]command{
	"gen-secrets":       genSecrets,
	"gen-talosconfig":   genTalosconfig,
	"gen-config":        genConfig,
	"gen-configs":       genConfigs,
	"validate":          validateConfig,
	"validate-all":      validateConfigs,
	"check-client-cert": checkClientCert,
	"dial":              dial,
	"serve":             serve,
	"client-speed":      clientSpeed,
	"schema":            schema,
	"kubelet-schema":    kubeletSchema,
	"write-facts":       writeFacts,
	"examples":          examples,
	"corpus":            corpus,
	"normalise":         normalise,
	"redact":            redact,
	"check-selectors":   checkSelectors,
}

const usage = `usage: oracle COMMAND [flags]; "oracle COMMAND -h" lists the flags

  gen-secrets        a secrets bundle, as "talosctl gen secrets" writes it
  gen-talosconfig    a talosconfig with a client certificate signed by a bundle's Talos CA
  gen-config         the machine configuration of one role, as "talosctl gen config" writes it
  gen-configs        machine configurations, one for each object of options (a JSON list on stdin)
  validate           validates a machine configuration like "talosctl validate --mode metal"
  validate-all       the same for several configurations (a JSON list on stdin)
  check-client-cert  checks a client certificate like a Talos node
  dial               one call to a node through Talos's own client
  serve              answers the call Version with the TLS settings of a node, until stdin ends
  client-speed       how often Talos's own client mints a certificate, and dials a node, per second of CPU time
  schema             the fields of all documents and how they merge, as data for Ichor's own patcher
  kubelet-schema     the fields of the kubelet's configuration, from the type of Kubernetes
  write-facts        writes both of these, the samples and the releases of settings into a folder
  examples           the examples in Talos's documentation as patches, each with Talos's verdict
  corpus             patches made up by a seed, each with its base and what Talos's own patcher makes of it
  check-selectors    validates disk selectors of volumes (a JSON list) like a Talos node
  normalise          configurations (a JSON list on stdin), each as Talos's own types write it
  redact             configurations (a JSON list on stdin), each with its secrets hidden by Talos
`

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	os.Exit(run(ctx, os.Args[1:], os.Stdout, os.Stderr))
}

// run is main without the process, for tests.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	if len(args) == 0 || commands[args[0]] == nil {
		fmt.Fprint(stderr, usage)

		return 2
	}

	result, err := commands[args[0]](ctx, args[1:])

	switch {
	case errors.Is(err, flag.ErrHelp):
		return 0
	case errors.As(err, new(usageError)):
		fmt.Fprintf(stderr, "oracle %s: %v\n", args[0], err)

		return 2
	case errors.Is(err, errRejected): // the report contains the reason
	case err != nil:
		result = describe(err)
	}

	encoder := json.NewEncoder(stdout)
	encoder.SetIndent("", "  ")
	encoder.SetEscapeHTML(false)

	if encodeErr := encoder.Encode(result); encodeErr != nil {
		fmt.Fprintf(stderr, "oracle %s: writing the answer: %v\n", args[0], encodeErr)

		return 1
	}

	if err != nil {
		return 1
	}

	return 0
}
