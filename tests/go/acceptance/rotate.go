package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/siderolabs/talos/pkg/machinery/api/machine"
	"github.com/siderolabs/talos/pkg/machinery/client"
	clientconfig "github.com/siderolabs/talos/pkg/machinery/client/config"
	"github.com/siderolabs/talos/pkg/machinery/config/generate/secrets"
	"github.com/siderolabs/talos/pkg/machinery/role"
)

func rotateTalosCA(ctx context.Context, s *suite) error {
	c := s.cluster
	old := c.talosconfig.Contexts[c.talosconfig.Context]
	oldCA, err := base64.StdEncoding.DecodeString(old.CA)
	if err != nil {
		return errors.New("the CA of the talosconfig is not base64")
	}
	var newCA []byte
	err = s.rotate(ctx, "talos", func(folder string) error {
		bundle, err := secrets.LoadBundle(filepath.Join(folder, "secrets.yaml"))
		if err != nil {
			// The parser's error could quote a key.
			return errors.New("Talos's library cannot read the new secrets bundle")
		}
		admin, err := bundle.GenerateTalosAPIClientCertificate(role.MakeSet(role.Admin))
		if err != nil {
			return err
		}
		newCA = bundle.Certs.OS.Crt
		c.rotated.Store(clientconfig.NewConfig(c.name, old.Endpoints, slices.Concat(oldCA, newCA), admin))
		return clientconfig.NewConfig(c.name, old.Endpoints, newCA, admin).Save(filepath.Join(folder, "talosconfig"))
	})
	if err != nil {
		return err
	}
	// With the new CA, the old client certificate gets as far as the machine.
	retired := *old
	retired.CA = base64.StdEncoding.EncodeToString(newCA)
	refused := &clientconfig.Config{Context: c.name, Contexts: map[string]*clientconfig.Context{c.name: &retired}}
	version := func(talos *client.Client, ctx context.Context) (*machine.VersionResponse, error) {
		return talos.Version(ctx)
	}
	for _, address := range c.machines() {
		if _, err := callWith(ctx, c.rotated.Load(), version, address); err != nil {
			return err
		}
		if _, err := callWith(ctx, refused, version, address); err == nil {
			return fmt.Errorf("%s still accepts the old talosconfig", address)
		}
	}
	return nil
}

func rotateKubernetesCA(ctx context.Context, s *suite) error {
	c := s.cluster
	before, err := call(ctx, c, (*client.Client).Kubeconfig, c.controlPlanes...)
	if err != nil {
		return err
	}
	_, old, err := readKubeconfig(before)
	if err != nil {
		return err
	}
	err = s.rotate(ctx, "kubernetes", func(folder string) error {
		written, err := os.ReadFile(filepath.Join(folder, "kubeconfig"))
		if err != nil {
			return err
		}
		_, fresh, err := readKubeconfig(written)
		if err == nil {
			c.kubernetes.use(old, fresh)
		}
		return err
	})
	if err != nil {
		return err
	}
	after, err := call(ctx, c, (*client.Client).Kubeconfig, c.controlPlanes...)
	if err != nil {
		return err
	}
	_, current, err := readKubeconfig(after)
	if err != nil {
		return err
	}
	c.kubernetes.use(current)
	// With the new CA, the old client certificate gets as far as the API server.
	retired, err := newAPI(before)
	if err != nil {
		return err
	}
	old = old.Clone()
	old.RootCAs = current.RootCAs
	retired.use(old)
	if err := retired.send(ctx, http.MethodGet, "/api/v1/nodes", ""); !errors.Is(err, errUnauthorized) && !isForbidden(err) {
		return fmt.Errorf("the endpoint does not refuse the old kubeconfig: %v", err)
	}
	return errors.Join(s.checkEnd(ctx), c.checkNodes(ctx, isReady))
}

// isForbidden returns whether an API server has taken the client for an anonymous one.
func isForbidden(err error) bool {
	return err != nil && mentions(err.Error(), "system:anonymous") == nil
}

func isReady(n node) error {
	for _, it := range n.Status.Conditions {
		if it.Type == "Ready" && it.Status != "True" {
			return errors.New("it is not ready")
		}
	}
	return nil
}

// rotate follows the rotation of one CA to its end. The new keys go into a folder beside the talosconfig, because they outlive the suite.
// learn gets that folder before the first machine needs them.
func (s *suite) rotate(ctx context.Context, ca string, learn func(folder string) error) error {
	folder := filepath.Join(filepath.Dir(s.talosconfig), fmt.Sprintf("new-%s-ca-%s", ca, time.Now().Format("20060102-150405")))
	pause := func(isPaused bool) error {
		return s.ichor.api.send(ctx, http.MethodPatch, clusterPath, fmt.Sprintf(`{"spec": {"paused": %t}}`, isPaused))
	}
	if err := pause(true); err != nil {
		return err
	}
	err := s.ichor.run(ctx, "cluster", "rotate-ca", clusterName, "--"+ca, "--out", folder, "--yes")
	if err == nil {
		err = learn(folder)
	}
	if err := errors.Join(err, pause(false)); err != nil {
		return err
	}
	name, err := s.ichor.unfinishedOperation(ctx)
	if err != nil {
		return err
	}
	if err := s.ichor.runWith(ctx, "", []string{"operation", "follow", name, "--timeout", "2h"}); err != nil {
		return err
	}
	return s.checkEnd(ctx)
}
