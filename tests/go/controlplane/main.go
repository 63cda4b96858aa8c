// Command controlplane starts etcd, kube-apiserver and kube-controller-manager on loopback, for the tests and the demo.
package main

import (
	"os"

	"ichor.maesh.dev/tests/controlplane/supervisor"
)

func main() {
	os.Exit(supervisor.Main(os.Args[1:]))
}
