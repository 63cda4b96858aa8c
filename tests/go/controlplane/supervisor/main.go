// Package supervisor runs one Kubernetes control plane (etcd, kube-apiserver, kube-controller-manager) on free loopback ports in its own
// folder until its caller ends or stops it.
package supervisor

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"syscall"
)

const usage = `Usage: controlplane start --dir DIR [--ca-cert FILE --ca-key FILE] [--frugal] [--check-policies]

Starts etcd, kube-apiserver and kube-controller-manager on free ports of 127.0.0.1, prints one line of JSON when they
are ready, and stops them at SIGTERM, SIGINT or the end of its standard input.

The input line "destroy" kills them and deletes the data of etcd. The line "start" starts them again on the same ports.

`

// Main runs the command line and returns the exit code.
func Main(args []string) int {
	// The kernel sends a child its parent-death signal when the thread that forked it ends. Therefore all children are forked from the main
	// thread, which exists as long as the process.
	runtime.LockOSThread()

	if err := run(args, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintf(os.Stderr, "controlplane: %v\n", err)
		return 1
	}
	return 0
}

func run(args []string, stdin io.Reader, stdout io.Writer) error {
	flags := flag.NewFlagSet("start", flag.ContinueOnError)
	flags.Usage = func() {
		fmt.Fprint(flags.Output(), usage)
		flags.PrintDefaults()
	}
	dir := flags.String("dir", "", "folder for all files of this control plane; new or empty")
	caCert := flags.String("ca-cert", "", "certificate (PEM) of the cluster's CA; generated if not set")
	caKey := flags.String("ca-key", "", "its private key (PEM)")
	var options Options
	flags.BoolVar(&options.CheckPolicies, "check-policies", false, "check the types in admission policies, which costs seconds of processor time")
	flags.BoolVar(&options.Frugal, "frugal", false, "save processor time at the cost of speed, for many control planes on one computer")
	if len(args) == 0 || args[0] != "start" {
		flags.Usage()
		return fmt.Errorf("the only command is start")
	}
	if err := flags.Parse(args[1:]); err != nil {
		return err
	}
	if *dir == "" || flags.NArg() > 0 {
		return fmt.Errorf("--dir DIR is required, and there are no other arguments")
	}
	if (*caCert == "") != (*caKey == "") {
		return fmt.Errorf("--ca-cert and --ca-key belong together: set both or neither")
	}

	ctx, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer cancel()
	commands := make(chan string)
	go func() {
		for lines := bufio.NewScanner(stdin); lines.Scan(); {
			commands <- lines.Text()
		}
		cancel()
	}()

	plane, err := Start(ctx, *dir, *caCert, *caKey, options)
	if err != nil {
		if errors.Is(err, context.Canceled) { // stopped during the start
			return nil
		}
		return err
	}
	if err := json.NewEncoder(stdout).Encode(plane.Info); err != nil {
		plane.Stop()
		return fmt.Errorf("print the description: %w", err)
	}
	return plane.Serve(ctx, commands, stdout)
}
