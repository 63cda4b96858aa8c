// Command acceptance uses Ichor on a disposable Talos cluster as a user does, and judges it with Talos's own client. It shares no code with
// Ichor. `make acceptance` starts it, and docs/development/acceptance.md describes it.
package main

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// suite has what the chapters need.
type suite struct {
	// worker is for the chapters that need disks.
	worker installedWorker
	settings
	cluster *cluster
	probe   *probe
	ichor   *ichor
}

// settings are the choices of the user.
type settings struct {
	talosconfig string
	// spare is the address of a machine in maintenance mode.
	spare string
	// kubernetes and talos are the versions to upgrade to.
	kubernetes, talos string
	// chapters has the names of the chapters to run. If it is empty, all run.
	chapters []string
}

func main() {
	if err := run(); err != nil {
		fmt.Fprintf(os.Stderr, "acceptance: %v\n", err)
		os.Exit(1)
	}
}

func run() error {
	program := flag.String("ichor", "ichor", "the program to test")
	kubeconfig := flag.String("kubeconfig", "", "kubeconfig of the cluster in which its controller runs")
	reportFile := flag.String("report", "report.md", "file for the report")
	simulated := flag.Bool("simulated", false, "the machines are simulated")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	chosen, err := readSettings(os.Getenv)
	if err != nil {
		return err
	}
	s := &suite{settings: chosen}
	if s.cluster, err = discover(ctx, s.talosconfig); err != nil {
		return err
	}
	if s.ichor, err = newIchor(*program, *kubeconfig); err != nil {
		return err
	}
	defer os.RemoveAll(s.ichor.folder)
	if err := s.checkSpare(ctx); err != nil {
		return err
	}
	if s.worker, err = s.cluster.findInstalledWorker(ctx); err != nil {
		return err
	}
	s.printPlan(os.Stdout)
	if err := confirm(ctx, os.Stdin, s.cluster.name); err != nil {
		return err
	}

	interval := time.Second
	if *simulated {
		interval = 200 * time.Millisecond
	}
	s.probe = startProbe(ctx, s.cluster, interval)
	written := s.newReport(ctx, *simulated)
	written.results = s.runChapters(ctx)
	fmt.Printf("\n%s\nThis report is in %s.\n", written, *reportFile)
	if err := os.WriteFile(*reportFile, []byte(written.String()), 0o644); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return errors.New("the suite was interrupted, and Ichor has stopped with it. A change may be unfinished, and a Node cordoned")
	}
	if !written.passed() {
		return errors.New("not every chapter has passed")
	}
	return nil
}

func readSettings(variable func(string) string) (settings, error) {
	chosen := settings{
		talosconfig: variable("ACCEPTANCE_TALOSCONFIG"),
		spare:       variable("ACCEPTANCE_SPARE"),
		kubernetes:  variable("ACCEPTANCE_KUBERNETES"),
		talos:       variable("ACCEPTANCE_TALOS"),
		chapters:    strings.FieldsFunc(variable("ACCEPTANCE_CHAPTERS"), func(r rune) bool { return r == ',' || r == ' ' }),
	}
	for _, version := range []*string{&chosen.kubernetes, &chosen.talos} {
		if *version != "" {
			*version = "v" + strings.TrimPrefix(*version, "v")
		}
	}
	var known []string
	for _, c := range chapters {
		known = append(known, c.name)
	}
	for _, name := range chosen.chapters {
		if !slices.Contains(known, name) {
			return chosen, fmt.Errorf("ACCEPTANCE_CHAPTERS has %q; the chapters are %s", name, strings.Join(known, ", "))
		}
	}
	return chosen, nil
}

// checkSpare finds a mistyped address before the first change, and not an hour later.
func (s *suite) checkSpare(ctx context.Context) error {
	if s.spare == "" {
		return nil
	}
	if _, err := readSpare(ctx, s.spare); err != nil {
		return fmt.Errorf("ACCEPTANCE_SPARE must be the address of a machine in maintenance mode with one disk: %w", err)
	}
	return nil
}

func (s *suite) printPlan(out io.Writer) {
	fmt.Fprintf(out, "Cluster %s at %s\n", printable(s.cluster.name), s.cluster.endpoint)
	fmt.Fprintf(out, "  control planes: %s\n", strings.Join(s.cluster.controlPlanes, ", "))
	fmt.Fprintf(out, "  workers:        %s\n", strings.Join(s.cluster.workers, ", "))
	if s.kubernetes != "" {
		fmt.Fprintf(out, "  new Kubernetes: %s\n", s.kubernetes)
	}
	if s.talos != "" {
		fmt.Fprintf(out, "  new Talos:      %s\n", s.talos)
	}
	if old, found := s.cluster.replaceable(); found && s.spare != "" {
		fmt.Fprintf(out, "  spare:          %s, for the control plane %s\n", s.spare, old)
	}
	if s.worker.address != "" {
		fmt.Fprintf(out, "  for volume and reclaim: %s %s\n", s.worker.address, printable(s.worker.dataDisk))
	}
	fmt.Fprintln(out)
	for _, c := range chapters {
		if reason := s.whySkipped(c); reason != "" {
			fmt.Fprintf(out, "  %-20s skipped: %s\n", c.name, reason)
		} else {
			fmt.Fprintf(out, "  %-20s %s\n", c.name, c.does)
		}
	}
	fmt.Fprintf(out, "\nThis can WIPE machines, and break the cluster for good. Type its name to go on: ")
}

func confirm(ctx context.Context, in io.Reader, name string) error {
	typed := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n')
		typed <- strings.TrimSpace(line)
	}()
	select {
	case line := <-typed:
		if line != "" && line == name {
			return nil
		}
	case <-ctx.Done():
	}
	return errors.New("the name of the cluster was not typed, and nothing was changed")
}
