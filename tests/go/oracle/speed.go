package main

import (
	"context"
	"crypto/tls"
	stdx509 "crypto/x509"
	"syscall"
	"time"

	"github.com/siderolabs/talos/pkg/machinery/client"
	"github.com/siderolabs/talos/pkg/machinery/role"
)

// clientRates are completions per second of CPU time.
type clientRates struct {
	Mint float64 `json:"mint"`
	Dial float64 `json:"dial"`
}

// clientSpeed measures the minting of a certificate, and a new connection with one call. The files are read only once.
func clientSpeed(ctx context.Context, args []string) (any, error) {
	const duration = 500 * time.Millisecond

	set := newFlags("client-speed")
	file := set.require("secrets", "secrets bundle")
	node := set.require("node", "address of the node")
	certFile := set.require("cert", "PEM file with the client certificate and its key")

	if err := set.parse(args); err != nil {
		return nil, err
	}

	bundle, err := loadBundle(*file)
	if err != nil {
		return nil, err
	}

	pair, err := tls.LoadX509KeyPair(*certFile, *certFile)
	if err != nil {
		return nil, err
	}

	config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: stdx509.NewCertPool(), Certificates: []tls.Certificate{pair}}
	config.RootCAs.AppendCertsFromPEM(bundle.Certs.OS.Crt)

	var rates clientRates

	rates.Mint, err = perSecond(duration, func() error {
		_, err := bundle.GenerateTalosAPIClientCertificate(role.MakeSet(role.Admin))

		return err
	})
	if err != nil {
		return nil, err
	}

	rates.Dial, err = perSecond(duration, func() error {
		connection, err := client.New(ctx, client.WithEndpoints(*node), client.WithTLSConfig(config))
		if err != nil {
			return err
		}

		defer connection.Close()

		_, err = connection.Version(ctx)

		return err
	})

	return rates, err
}

// perSecond repeats a task for this time. It returns how often the task was completed per second of CPU time.
func perSecond(duration time.Duration, task func() error) (float64, error) {
	begin, used := time.Now(), cpuTime()
	count := 0

	for ; time.Since(begin) < duration; count++ {
		if err := task(); err != nil {
			return 0, err
		}
	}

	return float64(count) / (cpuTime() - used).Seconds(), nil
}

// cpuTime returns the CPU time of this process so far.
func cpuTime() time.Duration {
	var usage syscall.Rusage

	// This fails only for invalid arguments.
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)

	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
