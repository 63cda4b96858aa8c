package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"filippo.io/age"
)

const configMaps = "/api/v1/namespaces/default/configmaps"

func restore(ctx context.Context, s *suite) error {
	identity, err := age.GenerateX25519Identity()
	if err != nil {
		return err
	}
	key, err := s.ichor.file("key.txt", identity.String())
	if err != nil {
		return err
	}
	run := strconv.FormatInt(time.Now().Unix(), 10)
	before, after := "before-the-snapshot-"+run, "after-the-snapshot-"+run
	kubernetes := s.cluster.kubernetes
	create := func(name string) error {
		return kubernetes.send(ctx, http.MethodPost, configMaps, fmt.Sprintf(`{"metadata": {"name": %q}}`, name))
	}

	if err := create(before); err != nil {
		return err
	}
	recipient := identity.Recipient().String()
	if err := s.ichor.run(ctx, "backup", "create", "nightly", "--cluster", clusterName, "--claim", "acceptance", "--recipient", recipient); err != nil {
		return err
	}
	if err := create(after); err != nil {
		return err
	}
	if err := s.operate(ctx, "backup", "restore", "nightly", "--identity", key, "--yes"); err != nil {
		return err
	}

	if err := kubernetes.get(ctx, configMaps+"/"+before, &struct{}{}); err != nil {
		return fmt.Errorf("an object of the snapshot is missing: %w", err)
	}
	if err := kubernetes.get(ctx, configMaps+"/"+after, &struct{}{}); !errors.Is(err, errNotFound) {
		return errors.Join(errors.New("an object that is newer than the snapshot is not gone"), err)
	}
	return s.cluster.checkMembers(ctx)
}
