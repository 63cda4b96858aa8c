//go:build kubernetes

// Command kubectl is Kubernetes's own. The tests start it thousands of times, and it starts faster without the servers in the same binary.
package main

import (
	"os"

	_ "ichor.maesh.dev/tests/controlplane/kubectl/english"
	_ "k8s.io/client-go/plugin/pkg/client/auth" // credential plugins
	"k8s.io/component-base/cli"
	"k8s.io/component-base/logs"
	"k8s.io/kubectl/pkg/cmd"
	"k8s.io/kubectl/pkg/cmd/util"
)

func main() {
	// The verbosity must be set before the command is built, as in kubectl's own main.
	_, _ = logs.GlogSetter(cmd.GetLogVerbosity(os.Args))
	if err := cli.RunNoErrOutput(cmd.NewDefaultKubectlCommand()); err != nil {
		util.CheckErr(err)
	}
}
