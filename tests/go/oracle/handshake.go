package main

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net"
	"slices"
	"time"
)

// checkExtKeyUsage checks a rule of Talos: the list must be exactly [clientAuth]. Nodes reject a certificate that is also a server
// certificate with the alert "bad certificate" [talos-tls].
func checkExtKeyUsage(c candidate) error {
	return onlyClientAuth(c.cert)
}

func onlyClientAuth(cert *x509.Certificate) error {
	if !slices.Equal(cert.ExtKeyUsage, []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}) || len(cert.UnknownExtKeyUsage) > 0 {
		return fmt.Errorf("extended key usages are %v, want exactly [clientAuth]", cert.ExtKeyUsage)
	}

	return nil
}

// checkHandshake connects a client with the certificate to a server that requires one, like the API of a node. This finds defects that the
// fields do not show, such as a wrong key or an unsupported signature algorithm.
func checkHandshake(c candidate) error {
	pair, err := tls.X509KeyPair(c.certPEM, c.keyPEM)
	if err != nil {
		return err
	}

	serving, err := throwawayServing(c.now)
	if err != nil {
		return err
	}

	accepted := x509.NewCertPool()
	accepted.AddCert(c.ca)

	near, far := net.Pipe()
	defer near.Close()
	defer far.Close()

	server := tls.Server(far, &tls.Config{
		MinVersion:             tls.VersionTLS13,
		Certificates:           []tls.Certificate{serving},
		ClientAuth:             tls.RequireAndVerifyClientCert,
		ClientCAs:              accepted,
		SessionTicketsDisabled: true,
		Time:                   func() time.Time { return c.now },
		VerifyConnection: func(state tls.ConnectionState) error {
			return onlyClientAuth(state.PeerCertificates[0])
		},
	})

	// The client accepts any certificate of the server, because only the client certificate is tested.
	dialler := tls.Client(near, &tls.Config{
		MinVersion:         tls.VersionTLS13,
		InsecureSkipVerify: true, //nolint:gosec // see above
		Certificates:       []tls.Certificate{pair},
	})

	dialled := make(chan error, 1)

	go func() {
		dialled <- dialler.Handshake()
		// In TLS 1.3, the client completes the handshake before the server has checked its certificate. The pipe has no buffer, so the
		// client must read the alert. Otherwise, the server would wait forever.
		_, _ = io.Copy(io.Discard, near)
	}()

	verdict := server.Handshake()

	// This ends the client if it is still waiting.
	far.Close()

	return errors.Join(verdict, <-dialled)
}

// throwawayServing creates a self-signed certificate for the server.
func throwawayServing(now time.Time) (tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}

	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour)}

	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		return tls.Certificate{}, err
	}

	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, nil
}
