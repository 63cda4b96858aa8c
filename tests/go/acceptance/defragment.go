package main

import (
	"context"
	"fmt"

	"github.com/siderolabs/talos/pkg/machinery/api/machine"
	"github.com/siderolabs/talos/pkg/machinery/client"
)

// unusedMax is the space that the writes of a running cluster may have released again since a defragmentation.
const unusedMax = 2 << 20

func defragment(ctx context.Context, s *suite) error {
	if err := s.operate(ctx, "etcd", "defragment", "--cluster", clusterName, "--yes"); err != nil {
		return err
	}
	for _, address := range s.cluster.controlPlanes {
		answer, err := call(ctx, s.cluster, func(talos *client.Client, ctx context.Context) (*machine.EtcdStatusResponse, error) {
			return talos.EtcdStatus(ctx)
		}, address)
		if err != nil {
			return err
		}
		for _, message := range answer.GetMessages() {
			status := message.GetMemberStatus()
			if problems := status.GetErrors(); len(problems) > 0 {
				return fmt.Errorf("etcd at %s reports %q", address, problems)
			}
			if unused := status.GetDbSize() - status.GetDbSizeInUse(); unused > max(unusedMax, status.GetDbSize()/10) {
				return fmt.Errorf("etcd at %s still has %d unused bytes of %d", address, unused, status.GetDbSize())
			}
		}
	}
	return s.cluster.checkMembers(ctx)
}
