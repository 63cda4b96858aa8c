package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"

	cosi "github.com/cosi-project/runtime/api/v1alpha1"
	"github.com/siderolabs/talos/pkg/machinery/api/resource/definitions/block"
	"github.com/siderolabs/talos/pkg/machinery/api/storage"
	"github.com/siderolabs/talos/pkg/machinery/client"
	"google.golang.org/protobuf/proto"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

const (
	volumeName  = "acceptance"
	storagePath = objects + "/talosstorages/" + volumeName
	// storageObject needs the names of the storage, the cluster, the machine and the volume, and the selector of the disk.
	storageObject = `{"apiVersion": "ichor.maesh.dev/v1alpha1", "kind": "TalosStorage", "metadata": {"name": %q}, "spec": {"clusterRef": {"name": %q},
		"target": {"machines": [%q]}, "volumes": [{"name": %q, "diskSelector": {"match": %q}, "minSize": "1GiB", "maxSize": "10GiB"}]}}`
)

// installedWorker is a worker with Talos on a disk.
type installedWorker struct {
	address string
	// systemDisk is the serial number or the path of that disk.
	systemDisk string
	// dataDisk selects another disk that is empty, or has only the volume of an earlier run. It is "" if there is none.
	dataDisk string
}

// findInstalledWorker prefers a worker with a disk for the volume. The address is "" if there is none, as in containers.
func (c *cluster) findInstalledWorker(ctx context.Context) (installedWorker, error) {
	var found installedWorker
	for _, address := range c.workers {
		worker, err := c.readDisks(ctx, address)
		if err != nil {
			return found, err
		}
		if worker.systemDisk != "" && found.dataDisk == "" {
			found = worker
		}
	}
	return found, nil
}

func (c *cluster) readDisks(ctx context.Context, address string) (installedWorker, error) {
	worker := installedWorker{address: address}
	answer, err := call(ctx, c, func(talos *client.Client, ctx context.Context) (*storage.DisksResponse, error) {
		return talos.Disks(ctx)
	}, address)
	if err != nil {
		return worker, err
	}
	volumes, err := c.discoveredVolumes(ctx, address)
	for _, message := range answer.GetMessages() {
		for _, disk := range message.GetDisks() {
			if disk.GetSystemDisk() {
				worker.systemDisk = cmp.Or(disk.GetSerial(), disk.GetDeviceName())
			} else if !disk.GetReadonly() && disk.GetSize() > 2<<30 && isFree(disk.GetDeviceName(), volumes) {
				worker.dataDisk = selector(disk)
			}
		}
	}
	return worker, err
}

// selector names a disk by a property that a reboot does not change.
func selector(disk *storage.Disk) string {
	switch {
	case disk.GetWwid() != "":
		return fmt.Sprintf("disk.wwid == %q", disk.GetWwid())
	case disk.GetSerial() != "":
		return fmt.Sprintf("disk.serial == %q", disk.GetSerial())
	default:
		return fmt.Sprintf("disk.bus_path == %q", disk.GetBusPath())
	}
}

// isFree returns whether Talos has probed a disk, and has found nothing on it but the volume of an earlier run.
func isFree(path string, volumes []*block.DiscoveredVolumeSpec) bool {
	isProbed := false
	for _, volume := range volumes {
		if volume.GetDevPath() == path {
			isProbed = volume.GetName() == "" || volume.GetName() == "gpt"
		}
		if "/dev/"+volume.GetParent() == path && volume.GetPartitionLabel() != "u-"+volumeName {
			return false
		}
	}
	return isProbed
}

func (c *cluster) discoveredVolumes(ctx context.Context, address string) ([]*block.DiscoveredVolumeSpec, error) {
	return call(ctx, c, func(talos *client.Client, ctx context.Context) ([]*block.DiscoveredVolumeSpec, error) {
		request := &cosi.ListRequest{Namespace: "runtime", Type: "DiscoveredVolumes.block.talos.dev", Options: &cosi.ListOptions{}}
		stream, err := cosi.NewStateClient(talos.Conn()).List(ctx, request)
		var volumes []*block.DiscoveredVolumeSpec
		for err == nil {
			var answer *cosi.ListResponse
			if answer, err = stream.Recv(); err == nil {
				volume := &block.DiscoveredVolumeSpec{}
				err = proto.Unmarshal(answer.GetResource().GetSpec().GetProtoSpec(), volume)
				volumes = append(volumes, volume)
			}
		}
		if errors.Is(err, io.EOF) {
			err = nil
		}
		return volumes, err
	}, address)
}

func workerWithTalosOnDisk(s *suite) string {
	return unless(s.worker.address != "", "no worker has Talos on a disk")
}

func workerWithEmptyDisk(s *suite) string {
	return cmp.Or(workerWithTalosOnDisk(s), unless(s.worker.dataDisk != "", "no worker has a second disk that is empty"))
}

// volumeSurvives compares the UUID of the file system, which would change if it were created again.
func volumeSurvives(ctx context.Context, s *suite) error {
	machine, err := s.ichor.machineAt(ctx, s.worker.address)
	if err != nil {
		return err
	}
	if now, err := s.cluster.readDisks(ctx, s.worker.address); err != nil || now.dataDisk != s.worker.dataDisk {
		return errors.Join(err, errors.New("the disk in the plan is no longer the empty one"))
	}
	object := fmt.Sprintf(storageObject, volumeName, clusterName, machine.Name, volumeName, s.worker.dataDisk+" && !system_disk")
	if err := s.ichor.api.send(ctx, http.MethodPost, objects+"/talosstorages", object); err != nil {
		return err
	}
	before, err := waitForVolume(ctx, s)
	if err != nil {
		return err
	}
	name := machine.Status.NodeName
	if err := s.ichor.follow(ctx, name+"\n", "node", "reset", name); err != nil {
		return err
	}
	if err := rejoin(ctx, s, name); err != nil {
		return err
	}
	after, err := waitForVolume(ctx, s)
	if err == nil && after != before {
		return fmt.Errorf("the file system of the volume is %s, and was %s", after, before)
	}
	return err
}

// waitForVolume returns the UUID of the file system when Ichor and Talos report the volume.
func waitForVolume(ctx context.Context, s *suite) (uuid string, err error) {
	err = waitFor(ctx, "the volume", func() error {
		var reported struct {
			Status struct{ Conditions []metav1.Condition }
		}
		if err := s.ichor.api.get(ctx, storagePath, &reported); err != nil {
			return err
		}
		if !meta.IsStatusConditionTrue(reported.Status.Conditions, "Ready") {
			return fmt.Errorf("the TalosStorage is not ready: %v", reported.Status.Conditions)
		}
		volumes, err := s.cluster.discoveredVolumes(ctx, s.worker.address)
		for _, volume := range volumes {
			if volume.GetPartitionLabel() == "u-"+volumeName && volume.GetUuid() != "" {
				uuid = volume.GetUuid()
				return nil
			}
		}
		return errors.Join(err, errors.New("Talos has no file system for it"))
	})
	return uuid, err
}

// reclaim makes an orphan of the worker, by deleting its TalosMachine.
func reclaim(ctx context.Context, s *suite) error {
	machine, err := s.ichor.machineAt(ctx, s.worker.address)
	if err != nil {
		return err
	}
	path := objects + "/talosmachines/" + machine.Name
	if err := s.ichor.api.send(ctx, http.MethodPatch, path, `{"metadata": {"annotations": {"ichor.maesh.dev/abandon": "true"}}}`); err != nil {
		return err
	}
	if err := s.ichor.api.send(ctx, http.MethodDelete, path, ""); err != nil {
		return err
	}
	if err := s.ichor.runWith(ctx, machine.Name+"\n", []string{"machine", "reclaim", s.worker.address, "--cluster", clusterName}); err != nil {
		return err
	}
	name := machine.Status.NodeName
	nodes, err := s.cluster.nodes(ctx)
	if err == nil && slices.ContainsFunc(nodes, func(n node) bool { return n.Name == name }) {
		err = fmt.Errorf("Node %s is left", name)
	}
	return errors.Join(err, rejoin(ctx, s, name))
}

// rejoin fails unless the worker is in maintenance mode, and approves it again.
func rejoin(ctx context.Context, s *suite, hostname string) error {
	address := s.worker.address
	fingerprint, _, err := readMaintenance(ctx, address)
	if err != nil {
		return fmt.Errorf("the worker is not in maintenance mode at its address: %w", err)
	}
	if err := s.ichor.run(ctx, "machine", "add", address, "--cluster", clusterName); err != nil {
		return err
	}
	machine, err := s.ichor.machineAt(ctx, address)
	if err != nil {
		return err
	}
	flags := []string{"--role", "worker", "--hostname", hostname, "--fingerprint", fingerprint, "--disk", s.worker.systemDisk}
	if err := s.ichor.run(ctx, append([]string{"machine", "approve", machine.Name}, flags...)...); err != nil {
		return err
	}
	return s.waitUntilHealthy(ctx)
}
