package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
	"unicode"
)

// report is the Markdown that a user can attach to an issue.
type report struct {
	// subject describes Ichor and the cluster before the first chapter.
	subject string
	results []result
}

func (s *suite) newReport(ctx context.Context, simulated bool) *report {
	// The report does without what cannot be read.
	program, _ := exec.CommandContext(ctx, s.ichor.program, "--version").Output()
	machines := "real machines"
	if simulated {
		machines = "simulated machines"
	}
	subject := fmt.Sprintf("%s, %s. Control planes: %d. Workers: %d.",
		strings.TrimSpace(string(program)), machines, len(s.cluster.controlPlanes), len(s.cluster.workers))
	if nodes, _ := s.cluster.nodes(ctx); len(nodes) > 0 {
		first := nodes[0].Status.NodeInfo
		subject += fmt.Sprintf(" %s on %s, Kubernetes %s.", first.OSImage, first.Architecture, first.KubeletVersion)
	}
	return &report{subject: subject}
}

func (r *report) passed() bool {
	for _, it := range r.results {
		if it.err != nil {
			return false
		}
	}
	return true
}

func (r *report) String() string {
	var table, failures strings.Builder
	table.WriteString("| chapter | result | time | most API servers down | most etcd members down | endpoint down | failed requests |\n|---|---|---|---|---|---|---|\n")
	for _, it := range r.results {
		if it.skipped != "" {
			fmt.Fprintf(&table, "| %s | skipped: %s | | | | | |\n", it.name, it.skipped)
			continue
		}
		verdict := "passed"
		if it.err != nil {
			verdict = "**failed**"
			fmt.Fprintf(&failures, "\n## %s\n\n    %s\n", it.name, strings.ReplaceAll(it.err.Error(), "\n", "\n    "))
		}
		fmt.Fprintf(&table, "| %s | %s | %s | %d | %d | %s | %d of %d |\n",
			it.name, verdict, it.took.Round(time.Second), it.seen.apiServers, it.seen.members, it.seen.endpoint.Round(time.Second),
			it.seen.failed, it.seen.requests)
	}
	return printable(fmt.Sprintf("# Acceptance of Ichor\n\n%s\n\n%s%s", r.subject, &table, &failures))
}

// printable removes what a terminal would take for a command.
func printable(text string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' {
			return -1
		}
		return r
	}, text)
}
