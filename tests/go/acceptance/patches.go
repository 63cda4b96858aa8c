package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// text is a patch for the contracts up to v1.13, and the same for later ones.
type text struct{ old, new string }

// firewall admits only an address for documentation to the Talos API.
const firewall = `{apiVersion: v1alpha1, kind: NetworkRuleConfig, name: acceptance-mistake,
  portSelector: {ports: [50000], protocol: tcp}, ingress: [{subnet: 192.0.2.1/32}]}`

func patch(ctx context.Context, s *suite) error {
	// The patch of an earlier run has been adopted, so this one has a new key.
	key := "example.com/acceptance-" + strconv.FormatInt(time.Now().Unix(), 10)
	annotation := text{
		old: fmt.Sprintf("machine: {nodeAnnotations: {%s: patched}}", key),
		new: fmt.Sprintf("{apiVersion: v1alpha1, kind: KubeNodeConfig, annotations: {%s: patched}}", key),
	}
	if err := s.ichor.storePatch(ctx, "annotation", annotation); err != nil {
		return err
	}
	return waitFor(ctx, "every machine to have the patch", func() error {
		return s.cluster.allHave(ctx, s.cluster.machines(), key)
	})
}

func networkMistake(ctx context.Context, s *suite) error {
	if err := s.ichor.storePatch(ctx, "firewall", text{firewall, firewall}); err != nil {
		return err
	}
	err := waitFor(ctx, "the firewall to undo itself", func() error {
		if err := s.ichor.reportsReason(ctx, "NetworkTryFailed"); err != nil {
			return err
		}
		return s.cluster.noneHas(ctx, "acceptance-mistake")
	})
	return errors.Join(err, s.ichor.deletePatch(ctx, "firewall"))
}

// apiServerMistake makes a change after which Talos reports a ready API server that nobody can reach.
func apiServerMistake(ctx context.Context, s *suite) error {
	// Another address than 127.0.0.1 would also cut off the scheduler, whose failure Talos reports.
	const setting, marker = "bind-address: 127.0.0.1", "acceptance-mistake"
	arguments := fmt.Sprintf("extraArgs: {%s}, env: {ACCEPTANCE: %s}", setting, marker)
	mistake := text{
		old: fmt.Sprintf("cluster: {apiServer: {%s}}", arguments),
		new: fmt.Sprintf("{apiVersion: v1alpha1, kind: KubeAPIServerConfig, %s}", arguments),
	}
	if err := s.ichor.storePatch(ctx, "closed-port", mistake, "--role", "controlplane"); err != nil {
		return err
	}
	err := waitFor(ctx, "Ichor to stop at one control plane, and to ask a person", func() error {
		changed, err := s.cluster.having(ctx, s.cluster.controlPlanes, marker)
		if len(changed) > 1 {
			return fatal{fmt.Errorf("the mistake has reached %s", strings.Join(changed, " and "))}
		}
		return errors.Join(err, s.ichor.awaitsAcceptance(ctx, "closedPort"))
	})
	if err == nil && s.ichor.reportsReady(ctx, len(s.cluster.machines())) == nil {
		err = errors.New("every machine is reported as ready while an API server is down")
	}
	return errors.Join(err, s.ichor.deletePatch(ctx, "closed-port"), waitFor(ctx, "the correction", func() error {
		return s.cluster.noneHas(ctx, marker)
	}))
}
