package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
)

// callTimeout limits a request to Talos or Kubernetes.
const callTimeout = 10 * time.Second

var errNotFound = errors.New("it does not exist")

// api is the API of a Kubernetes cluster.
type api struct {
	url    *url.URL
	client *http.Client
}

func newAPI(kubeconfig []byte) (*api, error) {
	config, err := clientcmd.RESTConfigFromKubeConfig(kubeconfig)
	if err != nil {
		return nil, err
	}
	server, err := url.Parse(config.Host)
	if err != nil {
		return nil, err
	}
	tlsConfig, err := rest.TLSConfigFor(config)
	if err != nil {
		return nil, err
	}
	// An API server that stops goes on serving old connections, so each request has its own.
	transport := &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	return &api{url: server, client: &http.Client{Transport: transport, Timeout: callTimeout}}, nil
}

// at returns the same API at one control plane.
func (a *api) at(address, port string) *api {
	return &api{url: &url.URL{Scheme: "https", Host: net.JoinHostPort(address, port)}, client: a.client}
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

func (a *api) request(ctx context.Context, method, path, body string) ([]byte, error) {
	target := a.url.JoinPath(path).String()
	request, err := http.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := a.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode == http.StatusNotFound:
		return nil, fmt.Errorf("%s: %w", target, errNotFound)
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
