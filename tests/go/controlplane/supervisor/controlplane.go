package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	startTimeout = 15 * time.Minute // for a very busy machine; usually seconds
	stopTimeout  = 20 * time.Second
	stopCrippled = 2 * time.Second // without one of the processes, the others cannot shut down in order
)

// Info describes a control plane to the caller.
type Info struct {
	URL         string `json:"url"`
	Kubeconfig  string `json:"kubeconfig"` // of system:masters
	CAFile      string `json:"caFile"`
	AuditLog    string `json:"auditLog"`
	Bin         string `json:"bin"` // folder that holds kubectl
	EtcdURL     string `json:"etcdUrl"`
	EtcdPeerURL string `json:"etcdPeerUrl"`
	EtcdData    string `json:"etcdData"`
}

// Options are the flags of the same names.
type Options struct {
	Frugal        bool
	CheckPolicies bool
}

// ControlPlane is a running control plane.
type ControlPlane struct {
	Info      Info
	layout    layout
	client    *client
	processes []*process // in the order of their start
	exited    chan *process
	ports     *ports
}

// Start writes the files of a control plane into dir, starts its processes and waits until they are ready. It must be called from the main
// thread (see Main).
func Start(ctx context.Context, dir, caCert, caKey string, options Options) (*ControlPlane, error) {
	bin, err := binaries()
	if err != nil {
		return nil, err
	}
	if dir, err = emptyFolder(dir); err != nil {
		return nil, err
	}
	if options.Frugal {
		// Go's runtime wakes up every 20 µs while a server works. The children inherit the slack, within which the kernel joins such timers.
		if err := unix.Prctl(unix.PR_SET_TIMERSLACK, uintptr(time.Millisecond), 0, 0, 0); err != nil {
			return nil, fmt.Errorf("set the timer slack: %w", err)
		}
	}
	reserved, err := reservePorts(3)
	if err != nil {
		return nil, err
	}
	layout := newLayout(dir, bin, reserved.numbers)
	layout.Options = options
	credentials, err := layout.write(caCert, caKey)
	if err != nil {
		reserved.release()
		return nil, err
	}
	client, err := newClient(layout.url(), credentials)
	if err != nil {
		reserved.release()
		return nil, err
	}

	plane := &ControlPlane{Info: layout.info(), layout: layout, client: client, ports: reserved}
	if err := plane.startAll(ctx); err != nil {
		return nil, errors.Join(err, plane.Stop())
	}
	return plane, nil
}

// startAll starts the processes with the data that etcd has on disk, unless they run.
func (c *ControlPlane) startAll(ctx context.Context) error {
	if len(c.processes) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, startTimeout, fmt.Errorf("not ready after %s", startTimeout))
	defer cancel()

	c.exited = make(chan *process, 3)
	for _, step := range []struct {
		name string
		args []string
		// Paths that answer with status 200 when the process is ready.
		ready []string
	}{
		{"etcd", c.layout.etcd(), nil}, // included in the readiness of kube-apiserver
		{"kube-apiserver", c.layout.apiserver(), []string{"/readyz"}},
		{"kube-controller-manager", c.layout.controllerManager(), []string{
			"/api/v1/namespaces/default/serviceaccounts/default",
			"/api/v1/namespaces/default/configmaps/kube-root-ca.crt",
		}},
	} {
		if err := c.start(c.layout.dir, c.layout.bin, step.name, step.args); err != nil {
			return err
		}
		for _, path := range step.ready {
			if err := c.waitFor(ctx, c.client, path); err != nil {
				return err
			}
		}
	}
	return nil
}

// kill ends the processes at once. The ports stay reserved.
func (c *ControlPlane) kill() {
	for _, p := range slices.Backward(c.processes) {
		_ = p.cmd.Process.Kill() // fails only if the child has ended
		<-p.done
	}
	c.processes, c.exited = nil, nil
}

// destroy kills the processes and deletes the data of etcd.
func (c *ControlPlane) destroy() error {
	c.kill()
	return os.RemoveAll(c.Info.EtcdData)
}

// trust restarts the processes with the CA in next.crt and next.key. They accept the clients of all CAs in next-accepted.crt.
func (c *ControlPlane) trust(ctx context.Context) error {
	ca, err := loadOrMakeCA(c.layout.file("next.crt"), c.layout.file("next.key"))
	if err != nil {
		return err
	}
	accepted, err := os.ReadFile(c.layout.file("next-accepted.crt"))
	if err != nil {
		return err
	}
	c.kill()
	credentials, err := c.layout.issueFrom(ca, accepted)
	if err != nil {
		return err
	}
	if c.client, err = newClient(c.layout.url(), credentials); err != nil {
		return err
	}
	return c.startAll(ctx)
}

func (c *ControlPlane) start(dir, bin, name string, args []string) error {
	p, err := startProcess(dir, filepath.Join(bin, name), args, c.layout.environment(), c.exited)
	if err != nil {
		return err
	}
	c.processes = append(c.processes, p)
	return nil
}

func (c *ControlPlane) waitFor(ctx context.Context, client *client, path string) error {
	for {
		err := client.get(ctx, path)
		if err == nil {
			return nil
		}
		select {
		case p := <-c.exited:
			return p.failure()
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w; last answer: %w", path, context.Cause(ctx), err)
		case <-time.After(250 * time.Millisecond):
		}
	}
}

// Serve runs the commands "destroy", "start" and "trust", and prints a line after each. It returns after ctx has ended and all processes are
// stopped, or with an error if a command failed or a process ended unexpectedly. It must be called from the main thread (see Main).
func (c *ControlPlane) Serve(ctx context.Context, commands <-chan string, out io.Writer) error {
	for {
		select {
		case <-ctx.Done():
			return c.Stop()
		case p := <-c.exited:
			return errors.Join(p.failure(), c.stop(stopCrippled))
		case command := <-commands:
			err := fmt.Errorf("unknown command %q", command)
			switch command {
			case "destroy":
				err = c.destroy()
			case "start":
				err = c.startAll(ctx)
			case "trust":
				err = c.trust(ctx)
			}
			if err != nil {
				return errors.Join(err, c.stop(stopCrippled))
			}
			fmt.Fprintln(out, "done")
		}
	}
}

// Stop ends the processes in reverse order, because each needs those that were started before it to shut down.
func (c *ControlPlane) Stop() error { return c.stop(stopTimeout) }

func (c *ControlPlane) stop(timeout time.Duration) error {
	var errs []error
	for i := len(c.processes) - 1; i >= 0; i-- {
		errs = append(errs, c.processes[i].stop(timeout))
	}
	c.ports.release()
	return errors.Join(errs...)
}

// binaries returns the folder of the four programs: CONTROLPLANE_PROGRAMS if set, otherwise the folder of this binary.
func binaries() (string, error) {
	bin, given := os.LookupEnv("CONTROLPLANE_PROGRAMS")
	if !given || bin == "" {
		self, err := os.Executable()
		if err != nil {
			return "", err
		}
		bin = filepath.Dir(self)
	}
	bin, err := filepath.Abs(bin)
	if err != nil {
		return "", err
	}
	for _, name := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kubectl"} {
		if _, err := os.Stat(filepath.Join(bin, name)); err != nil {
			return "", fmt.Errorf("%s is missing in %s (CONTROLPLANE_PROGRAMS, or the build's folder): %w", name, bin, err)
		}
	}
	return bin, nil
}

// emptyFolder creates the folder. It must not contain anything, such as another control plane.
func emptyFolder(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}
	if len(entries) > 0 {
		return "", fmt.Errorf("%s is not empty: give each control plane a folder of its own", dir)
	}
	return dir, nil
}
