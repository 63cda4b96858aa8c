package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	cosi "github.com/cosi-project/runtime/api/v1alpha1"
	"github.com/siderolabs/talos/pkg/machinery/api/machine"
	configapi "github.com/siderolabs/talos/pkg/machinery/api/resource/config"
	"github.com/siderolabs/talos/pkg/machinery/client"
	clientconfig "github.com/siderolabs/talos/pkg/machinery/client/config"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/tools/clientcmd"
)

type node = corev1.Node

// cluster reads the cluster under test, without Ichor.
type cluster struct {
	name, endpoint string
	// controlPlanes and workers have the addresses of the machines.
	controlPlanes, workers []string
	// port is that of the API server on each control plane.
	port string
	// hasVIP is set if the endpoint is a virtual address of Talos.
	hasVIP      bool
	talosconfig *clientconfig.Config
	// rotated is a talosconfig from the new Talos CA, from the start of its rotation.
	rotated    atomic.Pointer[clientconfig.Config]
	kubernetes *api
}

var (
	roleWorker = regexp.MustCompile(`(?m)^\s+type: "?worker`)
	localPort  = regexp.MustCompile(`(?m)^\s*(?:localAPIServerPort|apiPort): ([1-9]\d*)`)
)

// discover gets a kubeconfig from the endpoints of the talosconfig, and finds the machines through their Nodes.
func discover(ctx context.Context, talosconfig string) (*cluster, error) {
	content, err := os.ReadFile(talosconfig)
	if err != nil {
		return nil, fmt.Errorf("ACCEPTANCE_TALOSCONFIG must be the path of a talosconfig: %w", err)
	}
	c := &cluster{port: "6443"}
	// The parser's error could quote a key.
	if c.talosconfig, err = clientconfig.FromBytes(content); err != nil || c.talosconfig.Contexts[c.talosconfig.Context] == nil {
		return nil, fmt.Errorf("%s is not a talosconfig with a current context; a kubeconfig or a secrets bundle does not work", talosconfig)
	}
	if err := c.connect(ctx); err != nil {
		if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded {
			return nil, fmt.Errorf("no endpoint of %s accepts a connection; check that the cluster runs, and that this is its talosconfig: %w", talosconfig, err)
		}
		return nil, fmt.Errorf("%s needs the role os:admin, and control planes as its endpoints: %w", talosconfig, err)
	}
	nodes, err := c.nodes(ctx)
	if err != nil {
		return nil, fmt.Errorf("the suite needs a healthy cluster: %w", err)
	}
	for _, n := range nodes {
		if err := c.add(ctx, n); err != nil {
			return nil, fmt.Errorf("the suite must reach every machine, also Node %s: %w", printable(n.Name), err)
		}
	}
	if len(c.controlPlanes) == 0 {
		return nil, errors.New("no control plane of the cluster has a Node")
	}
	return c, nil
}

func (c *cluster) connect(ctx context.Context) error {
	endpoints := c.talosconfig.Contexts[c.talosconfig.Context].Endpoints
	kubeconfig, err := call(ctx, c, (*client.Client).Kubeconfig, endpoints...)
	if err != nil {
		return err
	}
	parsed, err := clientcmd.Load(kubeconfig)
	if err != nil {
		return errors.New("the kubeconfig of the cluster cannot be read")
	}
	for name, it := range parsed.Clusters {
		c.name, c.endpoint = name, it.Server
	}
	c.kubernetes, err = newAPI(kubeconfig)
	return err
}

func (c *cluster) add(ctx context.Context, n node) error {
	index := slices.IndexFunc(n.Status.Addresses, func(it corev1.NodeAddress) bool { return it.Type == corev1.NodeInternalIP })
	if index < 0 {
		return errors.New("it has no internal address")
	}
	address := n.Status.Addresses[index].Address
	configuration, err := c.configuration(ctx, address)
	if err != nil {
		return err
	}
	if roleWorker.MatchString(configuration) {
		c.workers = append(c.workers, address)
		return nil
	}
	c.controlPlanes = append(c.controlPlanes, address)
	c.hasVIP = c.hasVIP || c.namesVIP(configuration)
	if found := localPort.FindStringSubmatch(configuration); found != nil {
		c.port = found[1]
	}
	return nil
}

// call sends one request to Talos, on a new connection. During a rotation, a machine may accept only the old talosconfig.
func call[T any](ctx context.Context, c *cluster, request func(*client.Client, context.Context) (T, error), addresses ...string) (T, error) {
	rotated := c.rotated.Load()
	if rotated == nil {
		return callWith(ctx, c.talosconfig, request, addresses...)
	}
	answer, err := callWith(ctx, rotated, request, addresses...)
	if status.Code(err) == codes.Unavailable {
		if earlier, refused := callWith(ctx, c.talosconfig, request, addresses...); refused == nil {
			return earlier, nil
		}
	}
	return answer, err
}

func callWith[T any](ctx context.Context, config *clientconfig.Config, request func(*client.Client, context.Context) (T, error), addresses ...string) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var answer T
	talos, err := client.New(ctx, client.WithConfig(config), client.WithEndpoints(addresses...))
	if err == nil {
		defer talos.Close()
		answer, err = request(talos, ctx)
	}
	if err != nil {
		err = fmt.Errorf("Talos at %s: %w", strings.Join(addresses, ", "), err)
	}
	return answer, err
}

func (c *cluster) machines() []string { return slices.Concat(c.controlPlanes, c.workers) }

func (c *cluster) endpointHost() string { return c.kubernetes.url.Hostname() }

// replaceable returns a control plane without which the endpoint still works.
func (c *cluster) replaceable() (string, bool) {
	if len(c.controlPlanes) == 1 && !c.hasVIP {
		return "", false
	}
	// The cluster was reached at this name, so it resolves.
	endpoint, _ := net.LookupHost(c.endpointHost())
	for _, address := range c.controlPlanes {
		if !slices.Contains(endpoint, address) {
			return address, true
		}
	}
	return "", false
}

// configuration returns the text that a machine runs. It is not parsed, so that every version of Talos works. It has keys, and is never printed.
func (c *cluster) configuration(ctx context.Context, address string) (string, error) {
	return call(ctx, c, func(talos *client.Client, ctx context.Context) (string, error) {
		request := &cosi.GetRequest{Namespace: "config", Type: "MachineConfigs.config.talos.dev", Id: "v1alpha1", Options: &cosi.GetOptions{}}
		answer, err := cosi.NewStateClient(talos.Conn()).Get(ctx, request)
		if err != nil {
			return "", err
		}
		var spec configapi.MachineConfigSpec
		err = proto.Unmarshal(answer.GetResource().GetSpec().GetProtoSpec(), &spec)
		return string(spec.GetYamlMarshalled()), err
	}, address)
}

func (c *cluster) configurations(ctx context.Context) (map[string]string, error) {
	all := map[string]string{}
	for _, address := range c.machines() {
		var err error
		if all[address], err = c.configuration(ctx, address); err != nil {
			return nil, err
		}
	}
	return all, nil
}

// having returns the machines whose configuration contains a text, and the errors of those that do not answer.
func (c *cluster) having(ctx context.Context, addresses []string, text string) (found []string, errs error) {
	for _, address := range addresses {
		configuration, err := c.configuration(ctx, address)
		errs = errors.Join(errs, err)
		if strings.Contains(configuration, text) {
			found = append(found, address)
		}
	}
	return found, errs
}

func (c *cluster) allHave(ctx context.Context, addresses []string, text string) error {
	found, err := c.having(ctx, addresses, text)
	if err == nil && len(found) < len(addresses) {
		return fmt.Errorf("%d of %d machines have %s", len(found), len(addresses), text)
	}
	return err
}

func (c *cluster) noneHas(ctx context.Context, text string) error {
	found, err := c.having(ctx, c.machines(), text)
	if len(found) > 0 {
		return fmt.Errorf("%s has %s", found[0], text)
	}
	return err
}

// namesVIP returns whether a configuration has the endpoint as a virtual address, in a document or in an interface.
func (c *cluster) namesVIP(configuration string) bool {
	return regexp.MustCompile(`(?m)^\s*(name|ip): "?` + regexp.QuoteMeta(c.endpointHost()) + `"?\s*(#|$)`).MatchString(configuration)
}

func (c *cluster) nodes(ctx context.Context) ([]node, error) {
	var list corev1.NodeList
	err := c.kubernetes.get(ctx, "/api/v1/nodes", &list)
	return list.Items, err
}

// checkNodes fails if a Node is cordoned, or does not pass the check.
func (c *cluster) checkNodes(ctx context.Context, check func(node) error) error {
	nodes, errs := c.nodes(ctx)
	for _, n := range nodes {
		if n.Spec.Unschedulable {
			errs = errors.Join(errs, fmt.Errorf("Node %s is still cordoned", n.Name))
		}
		if err := check(n); err != nil {
			errs = errors.Join(errs, fmt.Errorf("Node %s: %w", n.Name, err))
		}
	}
	return errs
}

// checkMembers fails unless the control planes form one etcd, which has no other member.
func (c *cluster) checkMembers(ctx context.Context) error {
	all := map[uint64]bool{}
	for _, address := range c.controlPlanes {
		answer, err := call(ctx, c, func(talos *client.Client, ctx context.Context) (*machine.EtcdMemberListResponse, error) {
			return talos.EtcdMemberList(ctx, &machine.EtcdMemberListRequest{})
		}, address)
		if err != nil {
			return err
		}
		voters := map[uint64]bool{}
		for _, message := range answer.GetMessages() {
			for _, member := range message.GetMembers() {
				if !member.GetIsLearner() {
					voters[member.GetId()] = true
				}
			}
		}
		maps.Copy(all, voters)
		if len(voters) != len(c.controlPlanes) || len(all) != len(voters) {
			return fmt.Errorf("the %d control planes do not form one etcd: %s lists %d voting members", len(c.controlPlanes), address, len(voters))
		}
	}
	return nil
}
