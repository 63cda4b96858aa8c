package alerts

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/promql/promqltest"
)

// exposed returns the series that a process exposes with value 0 from its start. A unit test in src/controller/serving/metrics.rs compares
// them with the program.
func exposed(t *testing.T) []labels.Labels {
	t.Helper()
	var all []labels.Labels
	for _, line := range strings.Split(strings.TrimSpace(string(read(t, "tests/go/alerts/start.prom"))), "\n") {
		series, ok := strings.CutSuffix(line, " 0")
		if !ok {
			t.Fatalf("%s does not start at 0", line)
		}
		name, rest, _ := strings.Cut(series, "{")
		builder := labels.NewBuilder(labels.EmptyLabels())
		builder.Set("__name__", name)
		for _, label := range regexp.MustCompile(`([a-z_]+)="([^"]*)"`).FindAllStringSubmatch(rest, -1) {
			builder.Set(label[1], label[2])
		}
		builder.Set("job", "ichor")
		builder.Set("instance", "a")
		if base, ok := strings.CutSuffix(name, "_seconds_count"); ok { // every histogram has this bucket
			builder.Set("__name__", base+"_seconds_bucket")
			builder.Set("le", "+Inf")
		}
		all = append(all, builder.Labels())
	}
	return all
}

// Metrics that are not in start.prom, and why the alerts work without them.
var later = map[string]string{
	"up":                            "Prometheus's own",
	"leader_election_master_status": "used with absent(), or compared with 1",
	"workqueue_depth":               "exists only while the process is the leader",
	"ichor_clusters":                "exists only while the process is the leader",
	"ichor_cluster_ca_expiry_timestamp_seconds":          "exists only while the process is the leader",
	"ichor_machine_wait_seconds":                         "exists only while the process is the leader",
	"ichor_machines_with_failed_volumes":                 "exists only while the process is the leader",
	"ichor_machines_restarting":                          "exists only while the process is the leader",
	"ichor_machine_unhealthy_seconds":                    "exists only while the process is the leader",
	"ichor_discovery_reported_addresses":                 "exists only while the process is the leader",
	"ichor_etcd_alarm":                                   "exists only while the process is the leader",
	"ichor_etcd_size_bytes":                              "exists only while the process is the leader",
	"ichor_etcd_used_bytes":                              "exists only while the process is the leader",
	"ichor_etcd_quota_bytes":                             "exists only while the process is the leader",
	"ichor_ups_warning":                                  "exists only while the process is the leader",
	"ichor_ups_state":                                    "exists only while the process is the leader",
	"ichor_unnamed_objects":                              "exists only while the process is the leader",
	"ichor:machine_state_seconds":                        "exists only for a machine that is in trouble or at work",
	"ichor:operation_state":                              "exists only for an operation that is in trouble or at work",
	"ichor_backup_ready":                                 "exists only while the process is the leader",
	"ichor_backup_stale":                                 "exists only while the process is the leader",
	"ichor_operations_failed":                            "compared with a number, so it needs no increase",
	"ichor_operations_unconfirmed":                       "compared with a number, so it needs no increase",
	"ichor_operations_delayed":                           "compared with a number, so it needs no increase",
	"ichor_operation_machine_wait_seconds":               "compared with a number, so it needs no increase",
	"ichor_serving_certificate_expiry_timestamp_seconds": "0 after the first check if there is no certificate",
	"ichor_serving_certificate_lifetime_seconds":         "0 after the first check if there is no certificate",
}

// Every series in an alert has the value 0 from the start. Otherwise, its first increment would not count as an increase, and the alert
// would not fire.
func TestAlertsFireOnTheFirstFailure(t *testing.T) {
	engine := promqltest.NewTestEngineWithOpts(t, promql.EngineOpts{MaxSamples: 1_000_000, Timeout: time.Minute})
	all := exposed(t)
	for name, rule := range alerts(t) {
		t.Run(name, func(t *testing.T) {
			expr, err := parser.NewParser(parser.Options{}).ParseExpr(rule.Expr)
			if err != nil {
				t.Fatal(err)
			}
			parser.Inspect(expr, func(node parser.Node, _ []parser.Node) error {
				selector, ok := node.(*parser.VectorSelector)
				if !ok || later[selector.Name] != "" {
					return nil
				}
				found := 0
				for _, series := range all {
					if !selects(selector, series) {
						continue
					}
					found++
					for steps, want := range map[string]bool{"0x30": false, "0x20 10x9": true} {
						if fires := evaluates(t, engine, rule.Expr, all, series, steps); fires != want {
							t.Errorf("fires is %v after %s %s", fires, series, steps)
						}
					}
				}
				if found == 0 {
					t.Errorf("a process does not expose %s from its start", selector)
				}
				return nil
			})
		})
	}
}

func selects(selector *parser.VectorSelector, series labels.Labels) bool {
	for _, matcher := range selector.LabelMatchers {
		if !matcher.Matches(series.Get(matcher.Name)) {
			return false
		}
	}
	return true
}

// evaluates returns whether expr ever has a value if one series has these steps and the others stay at 0.
func evaluates(t *testing.T, engine *promql.Engine, expr string, all []labels.Labels, one labels.Labels, steps string) bool {
	t.Helper()
	load := ""
	for _, series := range all {
		if series.Get("__name__") == one.Get("__name__") {
			values := "0x30"
			if labels.Equal(series, one) {
				values = steps
			}
			load += fmt.Sprintf("  %s %s\n", series, values)
			if series.Get("le") != "" { // a quantile needs two buckets; no request was answered in time
				load += fmt.Sprintf("  %s 0x30\n", labels.NewBuilder(series).Set("le", "5.0").Labels())
			}
		}
	}
	return lasts(t, engine, expr, load) >= 0
}

// The program exposes every webhook of the manifests.
func TestEveryWebhookIsExposed(t *testing.T) {
	text := string(read(t, "tests/go/alerts/start.prom"))
	paths := regexp.MustCompile(`path: (/[a-z/]+)`).FindAllStringSubmatch(string(read(t, "manifests/base/admission/webhooks.yaml")), -1)
	if len(paths) < 16 {
		t.Errorf("only %d webhooks", len(paths))
	}
	for _, path := range paths {
		if !strings.Contains(text, `webhook="`+path[1]+`"`) {
			t.Errorf("the program does not expose %s", path[1])
		}
	}
}
