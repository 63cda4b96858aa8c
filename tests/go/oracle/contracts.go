package main

import (
	"fmt"
	"reflect"

	"github.com/siderolabs/crypto/x509"
	"github.com/siderolabs/talos/pkg/machinery/config"
	"github.com/siderolabs/talos/pkg/machinery/config/generate/secrets"
	"github.com/siderolabs/talos/pkg/machinery/gendata"
)

// oldestContract is the minor version of the oldest contract that Ichor supports.
const oldestContract = 9

// contracts returns the contracts from the oldest supported one to that of the library.
func contracts() []*config.VersionContract {
	newest, err := config.ParseContractFromVersion(gendata.VersionTag)
	if err != nil {
		panic(err) // the library's own version
	}

	var all []*config.VersionContract

	for minor := oldestContract; minor <= newest.Minor; minor++ {
		all = append(all, &config.VersionContract{Major: 1, Minor: minor})
	}

	return all
}

// switches returns the methods of a contract whose results differ between the supported contracts.
func switches() map[string][]string {
	found := map[string][]string{}
	all := contracts()

	for method := range reflect.TypeFor[*config.VersionContract]().Methods() {
		// The other methods name, compare or copy a contract.
		if method.Name == "String" || method.Type.NumIn() != 1 || method.Type.Out(0) == method.Type.In(0) {
			continue
		}

		result := func(i int) any { return method.Func.Call([]reflect.Value{reflect.ValueOf(all[i])})[0].Interface() }

		for i := 1; i < len(all); i++ {
			if !reflect.DeepEqual(result(i-1), result(i)) {
				found[method.Name] = append(found[method.Name], all[i].String())
			}
		}
	}

	return found
}

// sample returns Talos's default configuration of a contract and a role, with placeholders for secrets.
func sample(contract *config.VersionContract, role string) ([]byte, error) {
	const word = "placeholder"

	bundle, err := secrets.NewBundle(secrets.NewClock(), contract)
	if err != nil {
		return nil, err
	}

	bundle.Cluster.ID, bundle.Cluster.Secret = word, word
	bundle.Secrets.BootstrapToken, bundle.Secrets.SecretboxEncryptionSecret = word, word
	bundle.TrustdInfo.Token = word
	bundle.Certs.K8sServiceAccount.Key = []byte(word)

	for _, ca := range []*x509.PEMEncodedCertificateAndKey{bundle.Certs.OS, bundle.Certs.K8s, bundle.Certs.K8sAggregator, bundle.Certs.Etcd} {
		ca.Crt, ca.Key = []byte(word), []byte(word)
	}

	return generateConfig(bundle, configOptions{
		Contract: contract.String(),
		Role:     role,
		Cluster:  "demo",
		Endpoint: "https://10.5.0.2:6443",
		// The first Kubernetes of each Talos is 23 minor versions ahead.
		Kubernetes: fmt.Sprintf("1.%d.0", contract.Minor+23),
		Disk:       "/dev/sda",
	})
}
