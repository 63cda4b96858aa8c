// Package alerts tests manifests/monitoring: each alert fires when it should and only then, every query can be parsed, and every metric in
// a query exists.
package alerts

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/promql/promqltest"
	"go.yaml.in/yaml/v2"
)

const root = "../../.."

type alert struct {
	Alert, Record, Expr string
	For                 time.Duration
	Labels, Annotations map[string]string
}

// rules returns the recording rules and the alerts, in the order in which Prometheus evaluates them.
func rules(t *testing.T) []alert {
	t.Helper()
	var file struct {
		Spec struct{ Groups []struct{ Rules []alert } }
	}
	if err := yaml.Unmarshal(read(t, "manifests/monitoring/alerts.yaml"), &file); err != nil {
		t.Fatal(err)
	}
	var all []alert
	for _, group := range file.Spec.Groups {
		all = append(all, group.Rules...)
	}
	return all
}

func alerts(t *testing.T) map[string]alert {
	t.Helper()
	all := map[string]alert{}
	for _, rule := range rules(t) {
		if rule.Alert != "" {
			all[rule.Alert] = rule
		}
	}
	return all
}

const isUp = `up{job="ichor", instance="a"} 1x60` + "\n"

const leader = `leader_election_master_status{job="ichor", name="ichor-controller", instance="%"} `

// Series with a value per minute, for at least an hour. If an alert has a "for", one of its quiet series fulfils the query, but not long enough.
var cases = map[string]struct{ fires, quiet []string }{
	"IchorDown": {
		fires: []string{``, `up{job="ichor", instance="a"} 0x60`, `up{job="other"} 1x60`},
		quiet: []string{`up{job="ichor", instance="a"} 0x60` + "\n" + `up{job="ichor", instance="b"} 1x60`,
			`up{job="ichor", instance="a"} 1x20 0x3 1x60`},
	},
	"IchorNoLeader": {
		fires: []string{isUp, isUp + at("a", leader) + `0x60`, isUp + strings.Replace(at("a", leader), "ichor-controller", "ichor-cluster-prod", 1) + `1x60`,
			`up{job="ichor"} 1 0x3 1 0x3 1 0x3 1 0x60`}, // it crashes too often for IchorDown
		quiet: []string{isUp + at("a", leader) + `0x60` + "\n" + at("b", leader) + `1x60`,
			isUp + at("a", leader) + `1x20 0x60` + "\n" + at("b", leader) + `0x23 1x60`,
			`up{job="ichor"} 1x20 0x60` + "\n" + at("a", leader) + `1x20 stale`}, // IchorDown fires
	},
	"IchorSeveralLeaders": {
		fires: []string{at("a", leader) + `1x60` + "\n" + at("b", leader) + `1x60`},
		quiet: []string{at("a", leader) + `1x60` + "\n" + at("b", leader) + `0x20 1 0x60`},
	},
	"IchorWebhookUnreachable": {
		fires: []string{`ichor_webhook_unreachable{job="ichor", instance="a"} 0x20 1 0x60` + "\n" + `ichor_webhook_unreachable{job="ichor", instance="b"} 0x60`},
		quiet: []string{`ichor_webhook_unreachable{job="ichor"} 0x60`},
	},
	"IchorAdmissionErrors": {
		fires: []string{`controller_runtime_webhook_requests_total{job="ichor", webhook="/validate/machinereclaims", code="500"} 0+1x60`,
			`ichor_admission_decisions_total{job="ichor", resource="machinereclaims", operation="CREATE", decision="denied", reason="InternalError"} 0+1x60`},
		quiet: []string{`controller_runtime_webhook_requests_total{job="ichor", webhook="/validate/machinereclaims", code="500"} 0x20 7x60`,
			`controller_runtime_webhook_requests_total{job="ichor", webhook="/validate/machinereclaims", code="400"} 0+1x60`,
			`ichor_admission_decisions_total{job="ichor", resource="machinereclaims", operation="CREATE", decision="denied", reason="Forbidden"} 0+1x60`},
	},
	"IchorAdmissionSlow": {
		fires: []string{latency("2.5", "0x60") + latency("5.0", "0+10x60") + latency("+Inf", "0+10x60")},
		quiet: []string{latency("1.0", "0+10x60") + latency("2.5", "0+10x60") + latency("+Inf", "0+10x60"),
			latency("2.5", "0x60") + latency("5.0", "0x20 10x60") + latency("+Inf", "0x20 10x60"),
			latency("1.0", "0x60") + latency("+Inf", "0x60")},
	},
	"IchorReconcileErrors": {
		fires: []string{`controller_runtime_reconcile_errors_total{job="ichor", controller="machinereclaim"} 0+1x60`},
		quiet: []string{`controller_runtime_reconcile_errors_total{job="ichor", controller="machinereclaim"} 0x20 100x60`,
			`controller_runtime_reconcile_errors_total{job="ichor", controller="machinereclaim"} 0x20 1 2 3x60`},
	},
	"IchorQueueWaits": {
		fires: []string{`workqueue_depth{job="ichor", controller="machinereclaim", instance="a"} 3x60` + "\n" + `workqueue_depth{job="ichor", controller="machinereclaim", instance="b"} 0x60`},
		quiet: []string{`workqueue_depth{job="ichor", controller="machinereclaim"} 9x25 0 9x25 0x60`},
	},
	"IchorUndecodableObjects": {
		fires: []string{`ichor_undecodable_objects{job="ichor", controller="machinereclaim"} 1x60`},
		quiet: []string{`ichor_undecodable_objects{job="ichor", controller="machinereclaim"} 1x3 0x60`},
	},
	"IchorReclaimFailed": {
		fires: []string{`ichor_reclaims_ended_total{job="ichor", phase="Failed"} 0x20 1x60`},
		quiet: []string{`ichor_reclaims_ended_total{job="ichor", phase="Failed"} 3x60`, `ichor_reclaims_ended_total{job="ichor", phase="Done"} 0+1x60`},
	},
	"IchorOnBattery": {
		fires: []string{`ichor_ups_state{job="ichor", taloscluster="prod", state="OnBattery"} 0x20 1x60`,
			`ichor_ups_state{job="ichor", taloscluster="prod", state="PowerCut"} 0x20 1x60`},
		quiet: []string{`ichor_ups_state{job="ichor", taloscluster="prod", state="OnMains"} 1x60`},
	},
	"IchorUPSDischarging": {
		fires: []string{`ichor_ups_warning{job="ichor", taloscluster="prod", reason="DischargingOnMains"} 1x60`},
		quiet: []string{`ichor_ups_state{job="ichor", taloscluster="prod", state="OnMains"} 1x60`},
	},
	"IchorUPSSetup": {
		fires: []string{`ichor_ups_warning{job="ichor", taloscluster="prod", reason="RuntimeTooShort"} 1x90`},
		quiet: []string{`ichor_ups_warning{job="ichor", taloscluster="prod", reason="RuntimeTooShort"} 1x10`}, // the battery has charged
	},
	"IchorUPSSilent": {
		fires: []string{`ichor_ups_state{job="ichor", taloscluster="prod", state="UPSSilent"} 1x60`},
		quiet: []string{`ichor_ups_state{job="ichor", taloscluster="prod", state="UPSSilent"} 0x20 1x3 0x60`}, // its server has restarted
	},
	"IchorUpgradeRunning": {
		fires: []string{operation("a", "Upgrading", "1x60")},
		quiet: []string{operation("a", "Delayed", "1x60")},
	},
	"IchorChangeFailed": {
		fires: []string{machine("a", "worker-1", `state="ChangeFailed"`, "0+60x6")},
		quiet: []string{machine("a", "worker-1", `state="ChangeFailed"`, "0+60x5 stale")}, // reverted at once
	},
	"IchorOperationFailed": {
		fires: []string{`ichor_operations_failed{job="ichor", instance="a"} 1x60` + "\n" + `ichor_operations_failed{job="ichor", instance="b"} 0x60`},
		quiet: []string{`ichor_operations_failed{job="ichor"} 0x20 1x3 0x60`}, // resumed at once
	},
	"IchorOperationUnconfirmed": {
		fires: []string{`ichor_operations_unconfirmed{job="ichor"} 1x60`},
		quiet: []string{`ichor_operations_unconfirmed{job="ichor"} 0x20 1x3 0x60`}, // the cause is gone
	},
	"IchorOperationPaused": {
		fires: []string{`ichor_operations_delayed{job="ichor"} 1x60`},
		quiet: []string{`ichor_operations_delayed{job="ichor"} 1x50 0x60`},
	},
	"IchorMachineOverdue": {
		fires: []string{`ichor_operation_machine_wait_seconds{job="ichor"} 1200+60x60`},
		quiet: []string{`ichor_operation_machine_wait_seconds{job="ichor"} 0+60x25 0+60x25 0x60`, // one machine comes back after the other
			`ichor_operation_machine_wait_seconds{job="ichor"} 0x20 43200x2 0x60`}, // the controller was off, too, and has not looked yet
	},
	"IchorClusterNotReady": {
		fires: []string{clusters("Conflict", "1x60"), clusters("SecretsBundleUnavailable", "1x60")},
		quiet: []string{clusters("Conflict", "1x10 0x60"), clusters("Ready", "3x60"), clusters("BootstrapLost", "1x60")},
	},
	"IchorClusterCAEnds": { // 90 days are 7776000 seconds
		fires: []string{authority("etcd", "7000000") + authority("talos", "300000000"), authority("talos", "1")},
		quiet: []string{authority("etcd", "7800000") + authority("talos", "300000000"), ""},
	},
	"IchorEtcdAlarm": {
		fires: []string{`ichor_etcd_alarm{job="ichor", taloscluster="prod", alarm="NOSPACE"} 0x20 1x60`},
		quiet: []string{`ichor_etcd_alarm{job="ichor", taloscluster="prod", alarm="NOSPACE"} 0x60`, ""},
	},
	"IchorEtcdNearlyFull": {
		fires: []string{database("85x60", "80x60")},
		quiet: []string{database("75x60", "70x60"), database("85x10 30x60", "30x60"), ""},
	},
	"IchorEtcdFragmented": {
		fires: []string{database("40x60", "10x60")},
		quiet: []string{database("20x60", "2x60"), database("70x60", "60x60"), database("40x20 10x60", "10x60"), ""},
	},
	"IchorBootstrapLost": {
		fires: []string{clusters("BootstrapLost", "0x20 1x60")},
		quiet: []string{clusters("BootstrapLost", "0x60"), clusters("Ready", "3x60")},
	},
	"IchorMachineConflict": {
		fires: []string{`ichor_discovery_reported_addresses{job="ichor", reason="Conflict"} 1x60`},
		quiet: []string{`ichor_discovery_reported_addresses{job="ichor", reason="Conflict"} 1x10 0x60`,
			`ichor_discovery_reported_addresses{job="ichor", reason="Orphan"} 1x60`},
	},
	"IchorProvisioningStuck": {
		fires: []string{waits("Installing", false, "0+60x60")},
		quiet: []string{waits("Installing", false, "0+60x25 0+60x25 0x60"), // one machine after the other
			waits("BootstrapLost", false, "9000x60"), waits("AwaitingApproval", false, "9000x60"), waits("NotRunning", true, "9000x60")},
	},
	"IchorMachineNotReady": {
		fires: []string{unhealthy("3000+60x60")},
		quiet: []string{unhealthy("0+60x15 0x60"), waits("RebootRequired", true, "9000x60")},
	},
	"IchorMachineRestarts": {
		fires: []string{`ichor_machines_restarting{job="ichor", reason="UnexplainedBoots"} 1x60`},
		quiet: []string{`ichor_machines_restarting{job="ichor", reason="UnexplainedBoots"} 0x60`},
	},
	"IchorVolumeFailed": {
		fires: []string{`ichor_machines_with_failed_volumes{job="ichor", reason="VolumeFailed"} 1x60`},
		quiet: []string{`ichor_machines_with_failed_volumes{job="ichor", reason="VolumeFailed"} 1x3 0x60`},
	},
	"IchorMachineDrifted": {
		fires: []string{waits("NodeDrifted", true, "3000+60x60"), waits("KubernetesUnavailable", true, "3000+60x60")},
		quiet: []string{waits("NodeDrifted", true, "0+60x50 0x60"), waits("RenderFailed", false, "9000x60")},
	},
	"IchorDrainBlocked": {
		fires: []string{waits("DrainBlocked", true, "600+60x60")},
		quiet: []string{waits("DrainBlocked", true, "600+60x4 0x60"), waits("Draining", true, "9000x60")},
	},
	"IchorChangeWaits": {
		fires: []string{waits("RebootRequired", true, "85000+60x60")},
		quiet: []string{waits("RebootRequired", true, "9000+60x60"), waits("Paused", false, "90000x60")},
	},
	"IchorMachinePending": {
		fires: []string{waits("AwaitingApproval", false, "85000+60x60")},
		quiet: []string{waits("AwaitingApproval", false, "85000+60x20 0+60x60"), // the oldest one is approved in time
			waits("Rejected", false, "90000x60")},
	},
	"IchorBackupStale": {
		fires: []string{backup("stale", "nightly", "a", "1x60") + backup("stale", "hourly", "a", "0x60")},
		quiet: []string{backup("stale", "nightly", "a", "0x60"), "",
			backup("stale", "nightly", "a", "1x10 0x60")}, // the first snapshot after a shutdown
	},
	"IchorBackupFailing": {
		fires: []string{backup("ready", "nightly", "a", "0x60") + backup("ready", "hourly", "a", "1x60"),
			backup("ready", "nightly", "a", "0x30 stale") + backup("ready", "nightly", "b", "_x31 0x30")}, // another leader
		quiet: []string{backup("ready", "nightly", "a", "1x60"), "",
			backup("ready", "nightly", "a", "0x50 1x60")}, // a retry succeeds
	},
	"IchorCertificateEnds": { // time() is at most 3600
		fires: []string{certificate("leaf", "a", "8000000", 7_776_000) + certificate("leaf", "b", "700000", 7_776_000), // 8 of 90 days
			certificate("leaf", "a", "100000", 604_800),     // a day of 7 days
			certificate("ca", "a", "30000000", 315_360_000), // 347 days of 10 years
			certificate("leaf", "a", "0", 0)},               // no certificate
		quiet: []string{certificate("leaf", "a", "2000000", 7_776_000), // 23 of 90 days
			certificate("leaf", "a", "200000", 604_800),           // 2 of 7 days
			certificate("leaf", "a", "100000x3 604800", 604_800)}, // renewed
	},
	"IchorCertificateRefused": {
		fires: []string{`ichor_serving_certificate_reloads_total{job="ichor", result="refused"} 0+1x60`},
		quiet: []string{`ichor_serving_certificate_reloads_total{job="ichor", result="refused"} 0x20 1x60`,
			`ichor_serving_certificate_reloads_total{job="ichor", result="served"} 0+1x60`},
	},
}

func at(instance, series string) string { return strings.Replace(series, "%", instance, 1) }

func latency(le, values string) string {
	return fmt.Sprintf("controller_runtime_webhook_latency_seconds_bucket{job=\"ichor\", webhook=\"/validate/machinereclaims\", le=%q} %s\n", le, values)
}

func clusters(reason, values string) string {
	return fmt.Sprintf("ichor_clusters{job=\"ichor\", reason=%q} %s", reason, values)
}

func waits(reason string, joined bool, values string) string {
	return fmt.Sprintf("ichor_machine_wait_seconds{job=\"ichor\", reason=%q, joined=\"%t\"} %s", reason, joined, values)
}

func unhealthy(values string) string {
	return `ichor_machine_unhealthy_seconds{job="ichor", reason="Unhealthy"} ` + values
}

func authority(ca, ends string) string {
	return fmt.Sprintf("ichor_cluster_ca_expiry_timestamp_seconds{job=\"ichor\", taloscluster=\"prod\", ca=%q} %sx60\n", ca, ends)
}

// database has a quota of 100.
func database(size, used string) string {
	const series = "ichor_etcd_%s_bytes{job=\"ichor\", taloscluster=\"prod\"} %s\n"
	return fmt.Sprintf(series, "size", size) + fmt.Sprintf(series, "used", used) + fmt.Sprintf(series, "quota", "100x60")
}

func backup(gauge, name, instance, values string) string {
	return fmt.Sprintf("ichor_backup_%s{job=\"ichor\", talosetcdbackup=%q, taloscluster=\"prod\", instance=%q} %s\n", gauge, name, instance, values)
}

func certificate(which, instance, ends string, life int) string {
	labels := fmt.Sprintf("{job=\"ichor\", certificate=%q, instance=%q}", which, instance)
	return fmt.Sprintf("ichor_serving_certificate_expiry_timestamp_seconds%[1]s %[2]sx60\nichor_serving_certificate_lifetime_seconds%[1]s %[3]dx60\n", labels, ends, life)
}

// lasts returns the longest time for which a query has a value with the same labels, within an hour. It is negative if there is never a value.
// Like Prometheus, it evaluates the query every minute. An alert fires if this time is not shorter than its "for".
func lasts(t *testing.T, engine *promql.Engine, expr, series string) time.Duration {
	t.Helper()
	storage := load(t, engine, series)
	start := time.Unix(0, 0)
	query, err := engine.NewRangeQuery(t.Context(), storage, nil, expr, start, start.Add(time.Hour), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	found, err := query.Exec(t.Context()).Matrix()
	if err != nil {
		t.Fatal(err)
	}
	longest := time.Duration(-1)
	for _, result := range found {
		var since, last int64
		for i, point := range result.Floats {
			if i == 0 || point.T-last > time.Minute.Milliseconds() {
				since = point.T
			}
			last = point.T
			longest = max(longest, time.Duration(last-since)*time.Millisecond)
		}
	}
	return longest
}

func TestAlertsFireOnlyWhenTheyShould(t *testing.T) {
	all := alerts(t)
	if len(all) != len(cases) {
		t.Errorf("%d alerts, %d of them with cases", len(all), len(cases))
	}
	engine := promqltest.NewTestEngineWithOpts(t, promql.EngineOpts{MaxSamples: 100_000, Timeout: time.Minute})
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			rule := all[name]
			for _, series := range test.fires {
				if lasts(t, engine, rule.Expr, series) < rule.For {
					t.Errorf("does not fire for\n%s", series)
				}
			}
			isShort := false
			for _, series := range test.quiet {
				lasted := lasts(t, engine, rule.Expr, series)
				if lasted >= rule.For {
					t.Errorf("fires for\n%s", series)
				}
				isShort = isShort || lasted >= 0
			}
			if rule.For > 0 && !isShort {
				t.Error("no case fulfils the query for a shorter time than \"for\"")
			}
		})
	}
}

// The last half hour of a week of waiting, and the first half hour of the window.
func TestAWeekOfWaitingForAWindowFiresOnlyForASickMachine(t *testing.T) {
	week := strings.Join([]string{
		waits("OutsideMaintenanceWindow", true, "603000+60x29 stale"),
		waits("ClusterTransitioning", true, "_x30 0+60x30"),
		`ichor_machines{job="ichor", reason="OutsideMaintenanceWindow"} 3x29 stale`,
		`ichor_machines{job="ichor", reason="ClusterTransitioning"} _x30 2x30`,
		`ichor_operation_paused_seconds{job="ichor"} 603000+60x29 0x30`,
		`ichor_operations_delayed{job="ichor"} 0x60`,
		`up{job="ichor"} 1x60`,
		at("a", leader) + `1x60`,
	}, "\n") + "\n"
	engine := promqltest.NewTestEngineWithOpts(t, promql.EngineOpts{MaxSamples: 100_000, Timeout: time.Minute})
	for values, want := range map[string][]string{"0x60": nil, "3000+60x60": {"IchorMachineNotReady"}} {
		var fired []string
		for name, rule := range alerts(t) {
			if lasts(t, engine, rule.Expr, week+unhealthy(values)) >= rule.For {
				fired = append(fired, name)
			}
		}
		if !slices.Equal(fired, want) {
			t.Errorf("%v fire, not %v", fired, want)
		}
	}
}

// Each reason for which a healthy member of a cluster is not ready has exactly one alert, with and without the machine's name.
func TestEveryReasonOfAMemberHasOneAlert(t *testing.T) {
	selectors := map[string][]*parser.VectorSelector{}
	for name, rule := range alerts(t) {
		expr, err := parser.NewParser(parser.Options{}).ParseExpr(rule.Expr)
		if err != nil {
			t.Fatal(err)
		}
		parser.Inspect(expr, func(node parser.Node, _ []parser.Node) error {
			if selector, ok := node.(*parser.VectorSelector); ok {
				selectors[name] = append(selectors[name], selector)
			}
			return nil
		})
	}
	_, source, _ := strings.Cut(string(read(t, "crds/src/conditions.rs")), "pub mod machine {")
	reasons := regexp.MustCompile(`: &str = "(\w+)"`).FindAllStringSubmatch(source, -1)
	if len(reasons) < 30 {
		t.Fatalf("only %d reasons", len(reasons))
	}
	// The machine is ready, its drain has a time limit, or a person has rejected it.
	without := []string{"Applied", "Converged", "DriftCorrected", "Draining", "Rejected"}
	// A closed window is no fault, and the last reason is only for Events.
	without = append(without, "OutsideMaintenanceWindow", "TalosWarning")
	// The machine is not known to be healthy, so IchorMachineNotReady fires.
	without = append(without, "AwaitingBootstrap", "AwaitingControlPlane", "BootstrapLost", "Bootstrapping", "ClusterNotFound",
		"ConfigurationLost", "CurrentConfigUnavailable", "ExistingCluster", "IdentityMismatch", "InstallDiskRefused", "Installing", "Joining",
		"MaintenanceCertificateChanged", "NotRunning", "RecordedNotObserved", "RestoreDeleted", "SecretsBundleUnavailable",
		"TalosClientNotConfigured", "TalosConnectFailed", "Unhealthy")
	for _, found := range reasons {
		reason := found[1]
		if slices.Contains(without, reason) {
			continue
		}
		alertsOf := func(series labels.Labels) []string {
			var names []string
			for name, all := range selectors {
				if slices.ContainsFunc(all, func(selector *parser.VectorSelector) bool { return selects(selector, series) }) {
					names = append(names, name)
				}
			}
			return names
		}
		total := alertsOf(labels.FromStrings("__name__", "ichor_machine_wait_seconds", "job", "ichor", "joined", "true", "reason", reason))
		named := alertsOf(labels.FromStrings("__name__", "ichor:machine_state_seconds", "state", "Waiting", "reason", reason))
		if len(total) != 1 || !slices.Equal(total, named) {
			t.Errorf("%s has the alerts %v, and with a name %v", reason, total, named)
		}
	}
}

func TestAlertsSayWhatToDo(t *testing.T) {
	guide, commands := string(read(t, "docs/guides/alerts.md")), string(read(t, "docs/reference/cli.md"))
	command := regexp.MustCompile(`\bichor (?:backup|cluster|machine|operation) [a-z]+(?:-[a-z]+)*`)
	for name, rule := range alerts(t) {
		if !strings.Contains(guide, "\n### "+name+"\n") {
			t.Errorf("docs/guides/alerts.md has no section about %s", name)
		}
		description := rule.Annotations["description"]
		if rule.Annotations["summary"] == "" || description == "" || rule.Labels["severity"] == "" {
			t.Errorf("%s lacks a summary, a description or a severity", name)
		}
		for _, found := range command.FindAllString(description, -1) {
			if !strings.Contains(commands, "\n## "+found+"\n") {
				t.Errorf("%s contains the unknown command %q", name, found)
			}
		}
	}
}

func TestEveryMetricInAQueryExists(t *testing.T) {
	counted := map[string]bool{"up": true} // added by Prometheus
	for name := range registered(t) {
		for _, suffix := range []string{"", "_total", "_bucket", "_sum", "_count"} {
			counted[name+suffix] = true
		}
	}
	for _, rule := range rules(t) {
		if rule.Record != "" {
			counted[rule.Record] = true
		}
	}
	for where, query := range queries(t) {
		expr, err := parser.NewParser(parser.Options{}).ParseExpr(query)
		if err != nil {
			t.Errorf("%s: %v", where, err)
			continue
		}
		parser.Inspect(expr, func(node parser.Node, _ []parser.Node) error {
			if selector, ok := node.(*parser.VectorSelector); ok && !counted[selector.Name] {
				t.Errorf("%s: nothing counts %s", where, selector.Name)
			}
			return nil
		})
	}
}

// queries returns the queries of the rules and the dashboard.
func queries(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, rule := range rules(t) {
		all[rule.Alert+rule.Record] = rule.Expr
	}
	var dashboard struct {
		Panels []struct {
			ID      int
			Title   string
			GridPos struct{ X, Y, W, H int }
			Targets []struct{ Expr string }
		}
	}
	if err := json.Unmarshal(read(t, "manifests/monitoring/ichor.json"), &dashboard); err != nil {
		t.Fatal(err)
	}
	places := map[[2]int]bool{}
	for _, panel := range dashboard.Panels {
		place := [2]int{panel.GridPos.X, panel.GridPos.Y}
		if places[place] || panel.GridPos.X+panel.GridPos.W > 24 || len(panel.Targets) == 0 {
			t.Errorf("panel %d %q overlaps another one, exceeds the grid, or has no query", panel.ID, panel.Title)
		}
		places[place] = true
		for i, target := range panel.Targets {
			all[panel.Title+string(rune('A'+i))] = strings.ReplaceAll(target.Expr, "$__rate_interval", "5m")
		}
	}
	return all
}

// registered returns the names of the metrics in the sources. The Prometheus client for Rust adds the suffixes.
func registered(t *testing.T) map[string]bool {
	t.Helper()
	register := regexp.MustCompile(`\.register(?:_with_unit)?\(\s*"([a-z_]+)"`)
	names := map[string]bool{}
	for _, folder := range []string{"src", "webhook/src"} {
		err := filepath.WalkDir(filepath.Join(root, folder), func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || filepath.Ext(path) != ".rs" {
				return err
			}
			source, err := os.ReadFile(path)
			for _, found := range register.FindAllStringSubmatch(string(source), -1) {
				names[found[1]] = true
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return names
}

func read(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return content
}
