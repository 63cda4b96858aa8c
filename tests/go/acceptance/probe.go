package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/siderolabs/talos/pkg/machinery/api/machine"
	"github.com/siderolabs/talos/pkg/machinery/client"
)

// probe asks the API server and etcd of each control plane, and the endpoint, for as long as the suite runs.
type probe struct {
	cluster *cluster
	// wanted is the number of control planes that the cluster has when nothing happens.
	wanted int

	mutex     sync.Mutex
	addresses []string
	current   *period
}

// period has the rounds that have started between two calls of take.
type period struct {
	rounds sync.WaitGroup
	seen   outages
}

// round has the errors of requests that were sent at the same time, by address. A server that works has nil.
type round struct {
	apiServers, members map[string]error
	endpoint            error
}

// outages sums up rounds.
type outages struct {
	// apiServers and members are the most that were down at once.
	apiServers, members int
	// worst describes the round with the most that were down.
	worst string
	// endpoint is the total time without the endpoint.
	endpoint time.Duration
	// requests is the number of requests to the endpoint, and failed that of those without a good answer.
	requests, failed int
}

func startProbe(ctx context.Context, c *cluster, interval time.Duration) *probe {
	p := &probe{cluster: c, wanted: len(c.controlPlanes), addresses: slices.Clone(c.controlPlanes), current: &period{}}
	go func() {
		// A round does not wait for the one before, which takes long if a machine is off.
		for ticks := time.Tick(interval); ctx.Err() == nil; <-ticks {
			p.mutex.Lock()
			current := p.current
			current.rounds.Go(func() {
				start, r := time.Now(), p.ask(ctx)
				p.mutex.Lock()
				defer p.mutex.Unlock()
				if ctx.Err() == nil {
					current.seen.add(r, p.wanted, start, interval)
				}
			})
			p.mutex.Unlock()
		}
	}()
	return p
}

// add watches a control plane that is about to join.
func (p *probe) add(address string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.addresses = append(p.addresses, address)
}

func (p *probe) remove(address string) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.addresses = slices.DeleteFunc(p.addresses, func(it string) bool { return it == address })
}

// take returns the outages since the last call. It waits for the rounds that have started, so that a slow one does not count for the next chapter.
func (p *probe) take() outages {
	p.mutex.Lock()
	ended := p.current
	p.current = &period{}
	p.mutex.Unlock()
	ended.rounds.Wait()
	return ended.seen
}

// allAnswer fails if anything is down now.
func (p *probe) allAnswer(ctx context.Context) error {
	r := p.ask(ctx)
	return errors.Join(r.causes(), r.endpoint)
}

func (p *probe) ask(ctx context.Context) round {
	p.mutex.Lock()
	addresses := slices.Clone(p.addresses)
	p.mutex.Unlock()
	c := p.cluster
	r := round{apiServers: map[string]error{}, members: map[string]error{}}
	var group sync.WaitGroup
	var mutex sync.Mutex
	record := func(into map[string]error, address string, err error) {
		mutex.Lock()
		defer mutex.Unlock()
		into[address] = err
	}
	for _, address := range addresses {
		group.Go(func() { record(r.apiServers, address, readyz(ctx, c.kubernetes.at(address, c.port))) })
		group.Go(func() { record(r.members, address, member(ctx, c, address)) })
	}
	r.endpoint = readyz(ctx, c.kubernetes)
	group.Wait()
	return r
}

func readyz(ctx context.Context, server *api) error {
	return server.send(ctx, http.MethodGet, "/readyz", "")
}

// member fails unless etcd runs on a machine and votes. An election is no fault of a member, and the API servers show a lost quorum.
func member(ctx context.Context, c *cluster, address string) error {
	answer, err := call(ctx, c, func(talos *client.Client, ctx context.Context) (*machine.EtcdStatusResponse, error) {
		return talos.EtcdStatus(ctx)
	}, address)
	for _, message := range answer.GetMessages() {
		if message.GetMemberStatus().GetIsLearner() {
			return fmt.Errorf("etcd at %s does not vote yet", address)
		}
	}
	return err
}

func (r round) causes() error {
	var causes []string
	for _, results := range []map[string]error{r.apiServers, r.members} {
		for _, err := range results {
			if err != nil {
				causes = append(causes, err.Error())
			}
		}
	}
	if causes == nil {
		return nil
	}
	slices.Sort(causes)
	return errors.New(strings.Join(causes, "\n"))
}

// add counts what is missing of the wanted control planes, so a spare machine that has yet to join is not down.
func (o *outages) add(r round, wanted int, at time.Time, interval time.Duration) {
	down := func(results map[string]error) int {
		missing := wanted
		for _, err := range results {
			if err == nil {
				missing--
			}
		}
		return missing
	}
	apiServers, members := down(r.apiServers), down(r.members)
	if max(apiServers, members) > max(o.apiServers, o.members) {
		o.worst = fmt.Sprintf("at %s:\n%v", at.Format(time.TimeOnly), r.causes())
	}
	o.apiServers, o.members = max(o.apiServers, apiServers), max(o.members, members)
	o.requests++
	if r.endpoint != nil {
		o.failed++
		o.endpoint += interval
	}
}

// fault fails if two of a kind were down at once.
func (o outages) fault() error {
	if o.apiServers < 2 && o.members < 2 {
		return nil
	}
	return fmt.Errorf("%d API servers and %d members of etcd were down at once, %s", o.apiServers, o.members, o.worst)
}
