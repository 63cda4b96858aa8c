package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"

	"github.com/siderolabs/talos/pkg/machinery/client"
)

// spare is what a user reads on the console and the disk of a new machine.
type spare struct{ fingerprint, disk string }

func replace(ctx context.Context, s *suite) error {
	old, _ := s.cluster.replaceable()
	if err := approveSpare(ctx, s); err != nil {
		return err
	}
	oldMachine, err := s.ichor.machineAt(ctx, old)
	if err != nil {
		return err
	}
	name := oldMachine.Status.NodeName
	s.probe.add(s.spare)
	if err := s.ichor.follow(ctx, name+"\n", "node", "replace", name, "--with", s.spare); err != nil {
		return err
	}
	s.probe.remove(old)
	s.cluster.controlPlanes[slices.Index(s.cluster.controlPlanes, old)] = s.spare

	errs := []error{s.checkEnd(ctx), s.cluster.checkMembers(ctx)}
	if _, err := readSpare(ctx, old); err != nil {
		errs = append(errs, fmt.Errorf("the old control plane is not in maintenance mode: %w", err))
	}
	if configuration, err := s.cluster.configuration(ctx, s.spare); err != nil {
		errs = append(errs, err)
	} else if s.cluster.hasVIP && !s.cluster.namesVIP(configuration) {
		errs = append(errs, fmt.Errorf("the new control plane cannot hold the VIP %s", s.cluster.endpointHost()))
	}
	return errors.Join(errs...)
}

func approveSpare(ctx context.Context, s *suite) error {
	read, err := readSpare(ctx, s.spare)
	if err != nil {
		return err
	}
	if err := s.ichor.run(ctx, "machine", "add", s.spare, "--cluster", clusterName); err != nil {
		return err
	}
	found, err := s.ichor.machineAt(ctx, s.spare)
	if err != nil {
		return err
	}
	return s.ichor.run(ctx, "machine", "approve", found.Name, "--role", "controlplane", "--fingerprint", read.fingerprint, "--disk", read.disk)
}

func readSpare(ctx context.Context, address string) (spare, error) {
	fingerprint, disks, err := readMaintenance(ctx, address)
	if err != nil {
		return spare{}, err
	}
	if len(disks) != 1 {
		return spare{}, fmt.Errorf("%s has %d disks", address, len(disks))
	}
	return spare{fingerprint: fingerprint, disk: disks[0]}, nil
}

// readMaintenance trusts whatever answers at the address, which is enough for the keys of a disposable cluster.
func readMaintenance(ctx context.Context, address string) (fingerprint string, disks []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	fingerprints := make(chan string, 1)
	config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: func(state tls.ConnectionState) error {
		digest := sha256.Sum256(state.PeerCertificates[0].RawSubjectPublicKeyInfo)
		select {
		case fingerprints <- base64.StdEncoding.EncodeToString(digest[:]):
		default:
		}
		return nil
	}}
	talos, err := client.New(ctx, client.WithEndpoints(address), client.WithTLSConfig(config))
	if err != nil {
		return "", nil, err
	}
	defer talos.Close()
	answer, err := talos.Disks(ctx)
	if err != nil {
		return "", nil, fmt.Errorf("%s: %w", address, err)
	}
	for _, message := range answer.GetMessages() {
		for _, disk := range message.GetDisks() {
			if !disk.GetReadonly() && disk.GetSize() > 1<<30 {
				disks = append(disks, cmp.Or(disk.GetSerial(), disk.GetDeviceName()))
			}
		}
	}
	return <-fingerprints, disks, nil
}
