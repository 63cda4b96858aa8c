package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/version"
)

const (
	// clusterName is the name of the TalosCluster.
	clusterName = "acceptance"
	objects     = "/apis/ichor.maesh.dev/v1alpha1/namespaces/ichor-system"
	clusterPath = objects + "/talosclusters/" + clusterName
)

// ichor runs Ichor's commands, and reads and writes its objects.
type ichor struct {
	program, kubeconfig string
	api                 *api
	// folder has the files for commands.
	folder string
}

// talosMachine has the fields of a TalosMachine that the suite reads.
type talosMachine struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct{ Approval, Endpoint string }
	Status            struct {
		NodeName           string
		AwaitingAcceptance []struct{ Setting string }
		Conditions         []metav1.Condition
	}
}

func newIchor(program, kubeconfig string) (*ichor, error) {
	content, err := os.ReadFile(kubeconfig)
	if err != nil {
		return nil, err
	}
	i := &ichor{program: program, kubeconfig: kubeconfig}
	if i.api, err = newAPI(content); err != nil {
		return nil, err
	}
	i.folder, err = os.MkdirTemp("", "ichor-acceptance-")
	return i, err
}

func (i *ichor) file(name, content string) (string, error) {
	path := filepath.Join(i.folder, name)
	return path, os.WriteFile(path, []byte(content), 0o600)
}

func (i *ichor) run(ctx context.Context, arguments ...string) error {
	return i.runWith(ctx, "", arguments)
}

// follow runs a command that creates an operation, until that has ended. typed is the answer to its question.
func (i *ichor) follow(ctx context.Context, typed string, arguments ...string) error {
	return i.runWith(ctx, typed, append(arguments, "--watch", "--timeout", "2h"))
}

// runWith prints a command and its output. An error has the last lines.
func (i *ichor) runWith(ctx context.Context, typed string, arguments []string) error {
	fmt.Printf("%s $ ichor %s\n", time.Now().Format(time.TimeOnly), strings.Join(arguments, " "))
	var output bytes.Buffer
	both := io.MultiWriter(os.Stdout, &output)
	command := exec.CommandContext(ctx, i.program, arguments...)
	command.Env = append(os.Environ(), "KUBECONFIG="+i.kubeconfig, "ICHOR_NAMESPACE=ichor-system")
	command.Stdin, command.Stdout, command.Stderr = strings.NewReader(typed), both, both
	if err := command.Run(); err != nil {
		lines := strings.Split(strings.TrimSpace(output.String()), "\n")
		return fmt.Errorf("ichor %s: %w\n%s", strings.Join(arguments[:2], " "), err, strings.Join(lines[max(0, len(lines)-6):], "\n"))
	}
	return nil
}

// storePatch stores the form of a patch that fits the cluster's contract.
func (i *ichor) storePatch(ctx context.Context, name string, forms text, flags ...string) error {
	var cluster struct {
		Spec struct{ VersionContract string }
	}
	if err := i.api.get(ctx, clusterPath, &cluster); err != nil {
		return err
	}
	contract, err := version.ParseGeneric(cluster.Spec.VersionContract)
	if err != nil {
		return err
	}
	content := forms.old
	if contract.AtLeast(version.MajorMinor(1, 14)) {
		content = forms.new
	}
	path, err := i.file(name+".yaml", content)
	if err != nil {
		return err
	}
	// The priority puts it after the patches of the adoption.
	return i.run(ctx, append([]string{"config", "patch", name, path, "--cluster", clusterName, "--priority", "900", "--yes"}, flags...)...)
}

func (i *ichor) deletePatch(ctx context.Context, name string) error {
	return i.api.send(ctx, http.MethodDelete, objects+"/talosconfigpatches/"+name, "")
}

// declare writes a version into the TalosCluster, as a user does after an upgrade.
func (i *ichor) declare(ctx context.Context, field, value string) error {
	return waitFor(ctx, "the change of spec."+field, func() error {
		return i.api.send(ctx, http.MethodPatch, clusterPath, fmt.Sprintf(`{"spec": {%q: %q}}`, field, value))
	})
}

func (i *ichor) machines(ctx context.Context) ([]talosMachine, error) {
	var list struct{ Items []talosMachine }
	err := i.api.get(ctx, objects+"/talosmachines", &list)
	return list.Items, err
}

func (i *ichor) unfinishedOperation(ctx context.Context) (string, error) {
	var list struct {
		Items []struct {
			metav1.ObjectMeta `json:"metadata"`
			Status            struct{ Phase string }
		}
	}
	err := i.api.get(ctx, objects+"/talosoperations", &list)
	for _, it := range list.Items {
		if it.Status.Phase != "Completed" {
			return it.Name, nil
		}
	}
	return "", errors.Join(err, errors.New("no operation is unfinished"))
}

// find returns the first machine that passes a test. `what` describes it.
func (i *ichor) find(ctx context.Context, what string, test func(talosMachine) bool) (talosMachine, error) {
	machines, err := i.machines(ctx)
	if err != nil {
		return talosMachine{}, err
	}
	index := slices.IndexFunc(machines, test)
	if index < 0 {
		return talosMachine{}, fmt.Errorf("no TalosMachine %s", what)
	}
	return machines[index], nil
}

func (i *ichor) machineAt(ctx context.Context, address string) (talosMachine, error) {
	return i.find(ctx, "has the address "+address, func(m talosMachine) bool { return m.Spec.Endpoint == address })
}

func (i *ichor) reportsReason(ctx context.Context, reason string) error {
	_, err := i.find(ctx, "reports "+reason, func(m talosMachine) bool { return m.ready().Reason == reason })
	return err
}

func (i *ichor) awaitsAcceptance(ctx context.Context, setting string) error {
	_, err := i.find(ctx, "offers to accept "+setting, func(m talosMachine) bool {
		return slices.Contains(m.Status.AwaitingAcceptance, struct{ Setting string }{setting})
	})
	return err
}

// reportsReady fails unless Ichor has this many approved machines, and says that all are ready.
func (i *ichor) reportsReady(ctx context.Context, count int) error {
	machines, err := i.machines(ctx)
	if err != nil {
		return err
	}
	machines = slices.DeleteFunc(machines, func(m talosMachine) bool { return m.Spec.Approval != "Approved" })
	if len(machines) != count {
		return fmt.Errorf("%d machines are approved instead of %d", len(machines), count)
	}
	for _, m := range machines {
		if ready := m.ready(); ready.Status != metav1.ConditionTrue {
			return fmt.Errorf("the machine at %s reports %s: %s", m.Spec.Endpoint, ready.Reason, ready.Message)
		}
	}
	return nil
}

func (m talosMachine) ready() metav1.Condition {
	if found := meta.FindStatusCondition(m.Status.Conditions, "Ready"); found != nil {
		return *found
	}
	return metav1.Condition{Reason: "nothing"}
}
