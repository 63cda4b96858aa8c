package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
)

// adoption is the chapter that all others need.
const adoption = "adopt"

// chapters run in this order. A new feature of Ichor adds its own.
var chapters = []chapter{
	{name: adoption, does: "adopts the cluster, which must change nothing", run: adopt},
	{name: "patch", does: "gives every machine a patch", run: patch},
	{name: "network-mistake", does: "locks Ichor out with a firewall, which must undo itself", run: networkMistake},
	{name: "api-server-mistake", does: "closes the port of the API servers, which must stop at one", run: apiServerMistake, lacks: twoControlPlanes},
	{name: "reboot", does: "reboots every machine", run: reboot},
	{name: "upgrade-kubernetes", does: "upgrades Kubernetes", run: upgradeKubernetes, lacks: kubernetesVersion},
	{name: "upgrade-talos", does: "upgrades Talos", run: upgradeTalos, lacks: talosVersion},
	{name: "defragment", does: "defragments etcd, one member at a time", run: defragment},
	{name: "rotate-talos-ca", does: "rotates the Talos CA, which ENDS your talosconfig", run: rotateTalosCA},
	{name: "rotate-kubernetes-ca", does: "rotates the Kubernetes CA, which ENDS your kubeconfig", run: rotateKubernetesCA},
	{name: "restore", does: "takes a snapshot, WIPES etcd, and restores it", run: restore, stopsAll: true},
	{name: "volume", does: "FORMATS an empty disk of a worker, and WIPES the worker, which must keep the volume", run: volumeSurvives, lacks: workerWithEmptyDisk},
	{name: "reclaim", does: "deletes the TalosMachine of a worker, WIPES it as an orphan, and adds it again", run: reclaim, lacks: workerWithTalosOnDisk},
	// This is last, because a load balancer may not know the new control plane.
	{name: "replace", does: "installs Talos on the spare machine, and WIPES a control plane", run: replace, lacks: spareMachine},
}

func twoControlPlanes(s *suite) string {
	return unless(len(s.cluster.controlPlanes) > 1, "the cluster has only one control plane")
}

func kubernetesVersion(s *suite) string {
	return unless(s.kubernetes != "", "ACCEPTANCE_KUBERNETES names no version")
}

func talosVersion(s *suite) string {
	return unless(s.talos != "", "ACCEPTANCE_TALOS names no version")
}

func spareMachine(s *suite) string {
	if _, ok := s.cluster.replaceable(); !ok {
		return "the endpoint depends on the only control plane"
	}
	return unless(s.spare != "", "ACCEPTANCE_SPARE names no machine")
}

func unless(isSo bool, reason string) string {
	if isSo {
		return ""
	}
	return reason
}

func adopt(ctx context.Context, s *suite) error {
	before, err := s.cluster.configurations(ctx)
	if err != nil {
		return err
	}
	nodes := strings.Join(s.cluster.machines(), ",")
	if err := s.ichor.run(ctx, "adopt", "--cluster", clusterName, "--talosconfig", s.talosconfig, "--nodes", nodes, "--yes"); err != nil {
		return err
	}
	if err := s.waitUntilHealthy(ctx); err != nil {
		return err
	}
	after, err := s.cluster.configurations(ctx)
	if err == nil && !maps.Equal(before, after) {
		return errors.New("the adoption has changed the configuration of a machine")
	}
	return err
}

func reboot(ctx context.Context, s *suite) error {
	before, err := s.cluster.nodes(ctx)
	if err != nil {
		return err
	}
	if err := s.operate(ctx, "cluster", "reboot", clusterName, "--yes"); err != nil {
		return err
	}
	return s.cluster.checkNodes(ctx, func(now node) error {
		for _, old := range before {
			if old.Name == now.Name && old.Status.NodeInfo.BootID == now.Status.NodeInfo.BootID {
				return errors.New("it has not rebooted")
			}
		}
		return nil
	})
}

func upgradeKubernetes(ctx context.Context, s *suite) error {
	if err := s.operate(ctx, "upgrade", "kubernetes", s.kubernetes, "--cluster", clusterName, "--yes"); err != nil {
		return err
	}
	return errors.Join(
		s.cluster.allHave(ctx, s.cluster.controlPlanes, "kube-apiserver:"+s.kubernetes),
		s.cluster.checkNodes(ctx, func(n node) error { return mentions(n.Status.NodeInfo.KubeletVersion, s.kubernetes) }),
		s.ichor.declare(ctx, "kubernetesVersion", s.kubernetes),
	)
}

func upgradeTalos(ctx context.Context, s *suite) error {
	if err := s.operate(ctx, "upgrade", "talos", s.talos, "--cluster", clusterName, "--yes"); err != nil {
		return err
	}
	return errors.Join(
		s.cluster.checkNodes(ctx, func(n node) error { return mentions(n.Status.NodeInfo.OSImage, s.talos) }),
		s.ichor.declare(ctx, "talosVersion", s.talos),
	)
}

// operate follows an operation to its end.
func (s *suite) operate(ctx context.Context, arguments ...string) error {
	if err := s.ichor.follow(ctx, "", arguments...); err != nil {
		return err
	}
	return s.checkEnd(ctx)
}

// checkEnd fails if Ichor has completed an operation while an API server is still starting.
func (s *suite) checkEnd(ctx context.Context) error {
	if err := s.probe.allAnswer(ctx); err != nil {
		return fmt.Errorf("the operation has completed too early: %w", err)
	}
	return nil
}

func mentions(reported, version string) error {
	if !strings.Contains(reported, version) {
		return fmt.Errorf("it reports %s instead of %s", reported, version)
	}
	return nil
}
