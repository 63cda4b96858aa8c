package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// chapter is one thing that users do with a cluster.
type chapter struct {
	name string
	// does says what happens to the cluster.
	does string
	// lacks returns what a cluster lacks for the chapter, or "". If it is nil, every cluster can run the chapter.
	lacks func(*suite) string
	run   func(context.Context, *suite) error
	// stopsAll is set if all API servers may be down at once.
	stopsAll bool
}

// result is the outcome of a chapter.
type result struct {
	name string
	// skipped is the reason why it did not run.
	skipped string
	err     error
	took    time.Duration
	seen    outages
}

// patience limits each wait. Only a failed chapter reaches it.
const patience = 15 * time.Minute

// runChapters goes on after a failed chapter if the cluster recovers.
func (s *suite) runChapters(ctx context.Context) []result {
	var results []result
	broken := ""
	for _, c := range chapters {
		r := result{name: c.name, skipped: s.whySkipped(c)}
		if r.skipped == "" && ctx.Err() != nil {
			r.skipped = "the suite was interrupted"
		}
		if r.skipped == "" && broken != "" {
			r.skipped = "the cluster was not healthy after the chapter " + broken
		}
		if r.skipped == "" {
			var isHealthy bool
			if r, isHealthy = s.runChapter(ctx, c); !isHealthy {
				broken = c.name
			}
		}
		results = append(results, r)
	}
	return results
}

func (s *suite) runChapter(ctx context.Context, c chapter) (r result, isHealthy bool) {
	fmt.Printf("\n=== %s ===\n", c.name)
	start := time.Now()
	err := c.run(ctx, s)
	if ctx.Err() != nil {
		return result{name: c.name, skipped: "the suite was interrupted in this chapter"}, false
	}
	var unhealthy error
	if err == nil || c.name != adoption {
		unhealthy = s.waitUntilHealthy(ctx)
	}
	seen := s.probe.take()
	if !c.stopsAll {
		err = errors.Join(err, seen.fault())
	}
	r = result{name: c.name, err: errors.Join(err, unhealthy), took: time.Since(start), seen: seen}
	if r.err != nil {
		fmt.Printf("\nFAILED: %s\n", printable(r.err.Error()))
	}
	return r, unhealthy == nil && (r.err == nil || c.name != adoption)
}

func (s *suite) whySkipped(c chapter) string {
	if len(s.chapters) > 0 && c.name != adoption && !slices.Contains(s.chapters, c.name) {
		return "it is not in ACCEPTANCE_CHAPTERS"
	}
	if c.lacks == nil {
		return ""
	}
	return c.lacks(s)
}

// waitUntilHealthy waits until Ichor and the probe agree that the cluster works.
func (s *suite) waitUntilHealthy(ctx context.Context) error {
	return waitFor(ctx, "a healthy cluster", func() error {
		if err := s.ichor.reportsReady(ctx, len(s.cluster.machines())); err != nil {
			return err
		}
		return s.probe.allAnswer(ctx)
	})
}

// fatal marks an error of a condition that no waiting can mend.
type fatal struct{ error }

// waitFor calls check until it returns nil or a fatal error.
func waitFor(ctx context.Context, what string, check func() error) error {
	fmt.Printf("%s waiting for %s\n", time.Now().Format(time.TimeOnly), what)
	start := time.Now()
	for printed := start; ; {
		err := check()
		if err == nil || errors.As(err, &fatal{}) {
			return err
		}
		if time.Since(start) > patience {
			return fmt.Errorf("waited %s for %s: %w", patience, what, err)
		}
		if time.Since(printed) > time.Minute {
			printed = time.Now()
			fmt.Printf("%s   %s\n", printed.Format(time.TimeOnly), printable(err.Error()))
		}
		select {
		case <-ctx.Done():
			return errors.New("the suite was interrupted")
		case <-time.After(time.Second):
		}
	}
}
