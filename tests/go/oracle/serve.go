package main

import (
	"context"
	"crypto/tls"
	stdx509 "crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	siderotls "github.com/siderolabs/crypto/tls"
	"github.com/siderolabs/crypto/x509"
	"github.com/siderolabs/talos/pkg/machinery/api/machine"
	"github.com/siderolabs/talos/pkg/machinery/constants"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/types/known/emptypb"
)

// serve listens like the API of a configured node [talos-tls].
func serve(_ context.Context, args []string) (any, error) {
	set := newFlags("serve")
	file := set.require("secrets", "secrets bundle")
	address := set.require("address", "address of the node")
	classical := set.Bool("classical", false, "offer no post-quantum key exchange, like programs of Go 1.23")

	if err := set.parse(args); err != nil {
		return nil, err
	}

	bundle, err := loadBundle(*file)
	if err != nil {
		return nil, err
	}

	config, err := nodeTLS(bundle.Certs.OS, net.ParseIP(*address))
	if err != nil {
		return nil, err
	}

	if *classical {
		config.CurvePreferences = []tls.CurveID{tls.X25519, tls.CurveP256, tls.CurveP384}
	}

	listener, err := net.Listen("tcp", net.JoinHostPort(*address, strconv.Itoa(constants.ApidPort)))
	if err != nil {
		return nil, err
	}

	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(config)))
	machine.RegisterMachineServiceServer(server, handshakeReporter{})

	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)

		server.Stop()
	}()

	return struct{}{}, server.Serve(listener)
}

// nodeTLS returns the settings of apid, with a certificate whose key has the kind of the CA.
func nodeTLS(ca *x509.PEMEncodedCertificateAndKey, address net.IP) (*tls.Config, error) {
	authority, err := x509.NewCertificateAuthorityFromCertificateAndKey(ca)
	if err != nil {
		return nil, err
	}

	pair, err := x509.NewKeyPair(authority,
		x509.CommonName("node"),
		x509.IPAddresses([]net.IP{address}),
		x509.NotBefore(time.Now().Add(-time.Minute)),
		x509.NotAfter(time.Now().Add(time.Hour)),
		x509.KeyUsage(stdx509.KeyUsageDigitalSignature),
		x509.ExtKeyUsage([]stdx509.ExtKeyUsage{stdx509.ExtKeyUsageServerAuth}),
	)
	if err != nil {
		return nil, err
	}

	config, err := siderotls.New(
		siderotls.WithClientAuthType(siderotls.Mutual),
		siderotls.WithCACertPEM(ca.Crt),
		siderotls.WithKeypair(*pair.Certificate),
	)
	if err != nil {
		return nil, err
	}

	config.VerifyConnection = func(state tls.ConnectionState) error {
		return onlyClientAuth(state.PeerCertificates[0])
	}

	return config, nil
}

// handshakeReporter tells a client about its connection.
type handshakeReporter struct {
	machine.UnimplementedMachineServiceServer
}

// Version has the roles of the client as its tag, and the key exchange as the name of its platform.
func (handshakeReporter) Version(ctx context.Context, _ *emptypb.Empty) (*machine.VersionResponse, error) {
	client, _ := peer.FromContext(ctx)

	info, ok := client.AuthInfo.(credentials.TLSInfo)
	if !ok {
		return nil, errors.New("the connection has no TLS")
	}

	return &machine.VersionResponse{Messages: []*machine.Version{{
		Version:  &machine.VersionInfo{Tag: strings.Join(info.State.PeerCertificates[0].Subject.Organization, ",")},
		Platform: &machine.PlatformInfo{Name: info.State.CurveID.String()},
	}}}, nil
}
