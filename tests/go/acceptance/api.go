package main

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// callTimeout limits a request to Talos or Kubernetes.
const callTimeout = 10 * time.Second

var (
	errNotFound     = errors.New("it does not exist")
	errUnauthorized = errors.New("it does not accept the credentials")
)

// api is the API of a Kubernetes cluster.
type api struct {
	url *url.URL
	// clients has one client, and during a rotation also one for the new CA.
	clients *atomic.Pointer[[]*http.Client]
}

func newAPI(kubeconfig []byte) (*api, error) {
	server, tlsConfig, err := readKubeconfig(kubeconfig)
	if err != nil {
		return nil, err
	}
	a := &api{url: server, clients: &atomic.Pointer[[]*http.Client]{}}
	a.use(tlsConfig)
	return a, nil
}

func readKubeconfig(kubeconfig []byte) (*url.URL, *tls.Config, error) {
	config, err := clientcmd.RESTConfigFromKubeConfig(kubeconfig)
	if err != nil {
		return nil, nil, err
	}
	server, err := url.Parse(config.Host)
	if err != nil {
		return nil, nil, err
	}
	tlsConfig, err := rest.TLSConfigFor(config)
	return server, tlsConfig, err
}

// use replaces the credentials. A request goes on to the next ones only if the server refuses those before, or is not trusted by them.
func (a *api) use(credentials ...*tls.Config) {
	var clients []*http.Client
	for _, it := range credentials {
		// An API server that stops goes on serving old connections, so each request has its own.
		transport := &http.Transport{TLSClientConfig: it, DisableKeepAlives: true}
		clients = append(clients, &http.Client{Transport: transport, Timeout: callTimeout})
	}
	a.clients.Store(&clients)
}

// at returns the same API at one control plane.
func (a *api) at(address, port string) *api {
	return &api{url: &url.URL{Scheme: "https", Host: net.JoinHostPort(address, port)}, clients: a.clients}
}

func (a *api) get(ctx context.Context, path string, object any) error {
	body, err := a.request(ctx, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	return json.Unmarshal(body, object)
}

func (a *api) send(ctx context.Context, method, path, body string) error {
	_, err := a.request(ctx, method, path, body)
	return err
}

func (a *api) request(ctx context.Context, method, path, body string) (answer []byte, err error) {
	for _, client := range *a.clients.Load() {
		if answer, err = a.requestWith(ctx, client, method, path, body); !isRefusal(err) {
			break
		}
	}
	return answer, err
}

// isRefusal returns whether a request has failed because of a certificate.
func isRefusal(err error) bool {
	return errors.Is(err, errUnauthorized) || (err != nil && strings.Contains(err.Error(), "tls: "))
}

func (a *api) requestWith(ctx context.Context, client *http.Client, method, path, body string) ([]byte, error) {
	target := a.url.JoinPath(path).String()
	request, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode == http.StatusNotFound:
		return nil, fmt.Errorf("%s: %w", target, errNotFound)
	case response.StatusCode == http.StatusUnauthorized:
		return nil, fmt.Errorf("%s: %w", target, errUnauthorized)
	case response.StatusCode >= http.StatusMultipleChoices:
		return nil, fmt.Errorf("%s answers %s %s", target, response.Status, cause(answer))
	}
	return answer, err
}

// cause returns the message of a Status, or the failed checks in an answer of /readyz.
func cause(answer []byte) string {
	var status struct{ Message string }
	if json.Unmarshal(answer, &status) == nil {
		return status.Message
	}
	var failed []string
	for line := range strings.Lines(string(answer)) {
		if check, isFailed := strings.CutPrefix(line, "[-]"); isFailed {
			name, _, _ := strings.Cut(check, " ")
			failed = append(failed, name)
		}
	}
	return strings.Join(failed, ", ")
}
