//go:build kubernetes

// Command servers contains kube-apiserver and kube-controller-manager. The name by which it is called selects the program.
//
// It is built with -tags kubernetes (scripts/go-build). Otherwise, go vet and go test of ./... would analyse all of Kubernetes.
package main

import (
	"log"
	"os"
	"path/filepath"
	_ "time/tzdata" // CronJob time zones

	"k8s.io/component-base/cli"
	_ "k8s.io/component-base/logs/json/register"          // JSON log format
	_ "k8s.io/component-base/metrics/prometheus/clientgo" // client-go metrics
	_ "k8s.io/component-base/metrics/prometheus/version"  // version metric
	apiserver "k8s.io/kubernetes/cmd/kube-apiserver/app"
	controllermanager "k8s.io/kubernetes/cmd/kube-controller-manager/app"
)

func main() {
	switch filepath.Base(os.Args[0]) {
	case "kube-apiserver":
		os.Exit(cli.Run(apiserver.NewAPIServerCommand()))
	case "kube-controller-manager":
		os.Exit(cli.Run(controllermanager.NewControllerManagerCommand()))
	default:
		log.Fatal("call this program as kube-apiserver or kube-controller-manager")
	}
}
