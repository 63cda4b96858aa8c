// Command peer implements Ichor's admission webhook in Go with controller-runtime. The benchmarks compare it with Ichor's webhook, with the
// same rules and the same TLS settings. It has all rules of machinereclaims, and those for creations of the other kinds (docs/development/benchmarks.md
// has the limits of the comparison). It is not part of Ichor's releases.
package main

import (
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/apimachinery/pkg/util/wait"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/cluster"
	"sigs.k8s.io/controller-runtime/pkg/webhook"
	"sigs.k8s.io/controller-runtime/pkg/webhook/admission"
)

func main() {
	addr := flag.String("addr", "127.0.0.1:9443", "address to serve on")
	certDir := flag.String("cert-dir", "", "folder with tls.crt and tls.key (required)")
	stub := flag.Bool("stub-access-review", false, "let every caller and every reference pass, without an API server")
	namespace := flag.String("namespace", "ichor-system", "namespace whose requests are accepted")
	local := flag.Bool("allow-local-addresses", false, "accept loopback and link-local addresses")
	flag.Parse() // controller-runtime adds --kubeconfig; the default is KUBECONFIG

	// Only warnings and errors are logged, as single lines on stderr.
	ctrl.SetLogger(klog.Background().V(0))

	deps := &dependencies{
		decoder:    admission.NewDecoder(newScheme()),
		access:     allowAll{},
		references: stubObjects{},
		namespace:  *namespace,
		local:      *local,
	}

	if err := serve(ctrl.SetupSignalHandler(), deps, *addr, *certDir, *stub); err != nil {
		fmt.Fprintf(os.Stderr, "peer: %v\n", err)
		os.Exit(1)
	}
}

func serve(ctx context.Context, deps *dependencies, addr, certDir string, stub bool) error {
	host, portText, err := net.SplitHostPort(addr)
	if err != nil {
		return fmt.Errorf("--addr: %w", err)
	}

	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil || port == 0 {
		return fmt.Errorf("--addr: port %q is not a number from 1 to 65535", portText)
	}

	if certDir == "" {
		return fmt.Errorf("--cert-dir is required: a folder with tls.crt and tls.key")
	}

	if !stub {
		if err := deps.connect(ctx); err != nil {
			return err
		}
	}

	server := webhook.NewServer(webhook.Options{
		Host:    host,
		Port:    int(port),
		CertDir: certDir,
		TLSOpts: []func(*tls.Config){func(c *tls.Config) {
			c.MinVersion = tls.VersionTLS13
			c.NextProtos = []string{"h2", "http/1.1"}
		}},
	})

	for resource, reviewer := range deps.reviewers() {
		server.Register("/mutate/"+resource, hook(reviewer.mutate))
		server.Register("/validate/"+resource, hook(reviewer.validate))
	}

	go announce(ctx, server, addr)

	return server.Start(ctx)
}

// announce prints one line when the webhook is ready, for the program that started it.
func announce(ctx context.Context, server webhook.Server, addr string) {
	ready := server.StartedChecker()

	if wait.PollUntilContextCancel(ctx, 10*time.Millisecond, true, func(context.Context) (bool, error) {
		return ready(nil) == nil, nil
	}) == nil {
		fmt.Printf("{\"addr\":%q}\n", addr)
	}
}

// connect makes the rules use a real API server instead of the stubs.
func (a *dependencies) connect(ctx context.Context) error {
	config, err := ctrl.GetConfig()
	if err != nil {
		return err
	}

	// The API server limits its clients itself. The default of client-go, five requests per second, would be the only bottleneck.
	config.QPS = -1

	reviews := rest.CopyConfig(config)
	reviews.ContentType = "application/vnd.kubernetes.protobuf"

	access, err := newAPIServer(reviews)
	if err != nil {
		return err
	}

	reader, err := cluster.New(config, func(o *cluster.Options) {
		o.Logger = logr.Discard()
		o.Scheme = newScheme()
		o.Cache.DefaultNamespaces = map[string]cache.Config{a.namespace: {}}
		o.Cache.DefaultTransform = cache.TransformStripManagedFields()
	})
	if err != nil {
		return err
	}

	// A cache that has stopped would return outdated objects.
	go func() {
		if err := reader.Start(ctx); err != nil {
			klog.Background().Error(err, "the cache ended")
			os.Exit(1)
		}
	}()

	a.access = access
	a.references = clusterReader{cached: reader.GetCache(), live: reader.GetAPIReader()}

	return nil
}
