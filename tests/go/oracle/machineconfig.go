package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/siderolabs/talos/pkg/machinery/config"
	"github.com/siderolabs/talos/pkg/machinery/config/configloader"
	"github.com/siderolabs/talos/pkg/machinery/config/encoder"
	"github.com/siderolabs/talos/pkg/machinery/config/generate"
	"github.com/siderolabs/talos/pkg/machinery/config/generate/secrets"
	"github.com/siderolabs/talos/pkg/machinery/config/machine"
	talosvalidation "github.com/siderolabs/talos/pkg/machinery/config/validation"
	"github.com/siderolabs/talos/pkg/machinery/constants"
)

func genConfig(_ context.Context, args []string) (any, error) {
	set := newFlags("gen-config")
	file := set.require("secrets", "secrets bundle")
	cluster := set.require("cluster", "cluster name")
	endpoint := set.require("endpoint", "https URL of the Kubernetes API")
	role := set.require("role", "controlplane or worker")
	contract := set.String("contract", defaultContract, "version contract: the Talos release the configuration is for")
	kubernetes := set.String("kubernetes-version", constants.DefaultKubernetesVersion, "Kubernetes version")
	disk := set.String("install-disk", "/dev/sda", "disk Talos is installed on")
	image := set.String("install-image", "", "installer image; empty leaves the choice to the node")
	sans := set.String("cert-sans", "", "further names and addresses for the certificates, separated by commas")
	patches := set.String("patches", "", "files with patches to apply in this order, separated by commas")
	repeat := set.Duration("repeat", 0, "generate it repeatedly for this time, and print only how often per second of CPU time")
	out := set.String("out", "", "write the configuration to this file instead")

	if err := set.parse(args); err != nil {
		return nil, err
	}

	bundle, err := loadBundle(*file)
	if err != nil {
		return nil, err
	}

	options := configOptions{
		Contract:   *contract,
		Role:       *role,
		Cluster:    *cluster,
		Endpoint:   *endpoint,
		Kubernetes: *kubernetes,
		Disk:       *disk,
		Image:      *image,
		SANs:       splitWords(*sans),
	}

	if *repeat > 0 {
		return perSecond(*repeat, func() error {
			_, err := generateConfig(bundle, options)

			return err
		})
	}

	text, err := generateConfig(bundle, options)
	if err != nil {
		return nil, err
	}

	for _, name := range splitWords(*patches) {
		patch, err := readInput(name)
		if err != nil {
			return nil, err
		}

		patched := applyPatch(string(text), string(patch))
		if patched.Error != "" {
			return nil, fmt.Errorf("%s: %s", name, patched.Error)
		}

		text = []byte(patched.Result)
	}

	return emit(text, *out)
}

// configOptions are the options of Talos's generator that the specs of Ichor have, too.
type configOptions struct {
	Contract       string   `json:"contract"`
	Role           string   `json:"role"`
	Cluster        string   `json:"cluster"`
	Endpoint       string   `json:"endpoint"`
	Kubernetes     string   `json:"kubernetes"`
	Disk           string   `json:"disk"`
	Image          string   `json:"image"`
	SANs           []string `json:"sans"`
	DNSDomain      string   `json:"dnsDomain"`
	PodSubnets     []string `json:"podSubnets"`
	ServiceSubnets []string `json:"serviceSubnets"`
	Scheduling     bool     `json:"scheduling"`
	CNI            string   `json:"cni"`
}

// generateConfig returns what "talosctl gen config" writes.
func generateConfig(bundle *secrets.Bundle, o configOptions) ([]byte, error) {
	version, err := config.ParseContractFromVersion(o.Contract)
	if err != nil {
		return nil, usageError{err}
	}

	machineType, err := machine.ParseType(o.Role)
	if err != nil || (machineType != machine.TypeControlPlane && machineType != machine.TypeWorker) {
		return nil, usagef("the role is controlplane or worker, not %q", o.Role)
	}

	options := []generate.Option{
		generate.WithVersionContract(version),
		generate.WithSecretsBundle(bundle),
		generate.WithInstallDisk(o.Disk),
		generate.WithInstallImage(o.Image),
		generate.WithAdditionalSubjectAltNames(o.SANs),
		generate.WithAllowSchedulingOnControlPlanes(o.Scheduling),
	}

	if o.DNSDomain != "" {
		options = append(options, generate.WithDNSDomain(o.DNSDomain))
	}

	input, err := generate.NewInput(o.Cluster, o.Endpoint, strings.TrimPrefix(o.Kubernetes, "v"), options...)
	if err != nil {
		return nil, err
	}

	// "talosctl gen config" sets networks with a patch, which replaces these fields.
	if len(o.PodSubnets) > 0 {
		input.PodNet = o.PodSubnets
	}

	if len(o.ServiceSubnets) > 0 {
		input.ServiceNet = o.ServiceSubnets
	}

	generated, err := input.Config(machineType)
	if err != nil {
		return nil, err
	}

	text, err := generated.EncodeBytes(encoder.WithComments(encoder.CommentsDisabled))
	if err != nil || o.CNI == "" {
		return text, err
	}

	// The generator has no option for a cluster without its pod network, so this follows Talos's documentation.
	patch := "cluster: {network: {cni: {name: " + o.CNI + "}}}"
	if version.MultidocKubernetesConfigSupported() {
		patch = "{apiVersion: v1alpha1, kind: KubeFlannelCNIConfig, $patch: delete}"
	}

	patched := applyPatch(string(text), patch)
	if patched.Error != "" {
		return nil, errors.New(patched.Error)
	}

	return []byte(patched.Result), nil
}

func genConfigs(_ context.Context, args []string) (any, error) {
	set := newFlags("gen-configs")
	file := set.require("secrets", "secrets bundle")

	if err := set.parse(args); err != nil {
		return nil, err
	}

	bundle, err := loadBundle(*file)
	if err != nil {
		return nil, err
	}

	return forEach(func(options configOptions) (string, error) {
		text, err := generateConfig(bundle, options)

		return string(text), err
	})
}

// metal is the runtime mode of a machine with disks. Ichor supports no others.
type metal struct{}

func (metal) String() string        { return "metal" }
func (metal) RequiresInstall() bool { return true }
func (metal) InContainer() bool     { return false }

// validation is the output of validate.
type validation struct {
	Valid    bool     `json:"valid"`
	Warnings []string `json:"warnings,omitempty"`
	Error    string   `json:"error,omitempty"`
}

func validateConfig(_ context.Context, args []string) (any, error) {
	set := newFlags("validate")
	file := set.require("file", `machine configuration, "-" for stdin`)

	if err := set.parse(args); err != nil {
		return nil, err
	}

	text, err := readInput(*file)
	if err != nil {
		return nil, err
	}

	result := validate(text)
	if !result.Valid {
		return result, errRejected
	}

	return result, nil
}

func validateConfigs(_ context.Context, args []string) (any, error) {
	if err := newFlags("validate-all").parse(args); err != nil {
		return nil, err
	}

	return forEach(func(text string) (validation, error) { return validate([]byte(text)), nil })
}

func validate(text []byte) validation {
	// Loading is a part of the validation, because it rejects unknown kinds and fields.
	provider, err := configloader.NewFromBytes(text)
	if err != nil {
		return validation{Error: err.Error()}
	}

	// Other documents are valid without the main one, but a machine with them stays in maintenance mode.
	if provider.RawV1Alpha1() == nil {
		return validation{Error: "no v1alpha1 document: the machine would stay in maintenance mode"}
	}

	// Like talosctl, this does not require the Kubernetes version to fit the library's own release of Talos.
	warnings, err := provider.Validate(metal{}, talosvalidation.WithLocal())
	if err != nil {
		return validation{Warnings: warnings, Error: err.Error()}
	}

	return validation{Valid: true, Warnings: warnings}
}
