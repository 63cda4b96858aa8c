//go:build kubernetes

// Command etcd is etcd's own. It is separate from the command servers, so that prebuilt programs of Kubernetes can use it. It has a build
// tag for the same reason as that command.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
)

func main() {
	etcdmain.Main(os.Args)
}
