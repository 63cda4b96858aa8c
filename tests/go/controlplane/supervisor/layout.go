package supervisor

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// auditPolicy records every request and its annotations after the response, except those of the API server to itself.
const auditPolicy = `apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: None
  users: ["system:apiserver"]
- level: Metadata
`

// admission makes the API server send a client certificate to webhooks that request one.
const admission = `apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: MutatingAdmissionWebhook
  configuration: &webhooks
    apiVersion: apiserver.config.k8s.io/v1
    kind: WebhookAdmissionConfiguration
    kubeConfigFile: %s
- name: ValidatingAdmissionWebhook
  configuration: *webhooks
`

// Controllers of kube-controller-manager that tests and the demo need. Controllers of Nodes are disabled, because the Talos simulator
// maintains the Nodes.
var controllers = []string{
	"serviceaccount-controller",
	"serviceaccount-token-controller",
	"root-ca-certificate-publisher-controller",
	"namespace-controller",
	"garbage-collector-controller",
	"clusterrole-aggregation-controller",
	"disruption-controller",
	"job-controller",
	"daemonset-controller",
	"replicaset-controller",
}

// layout describes the folder of one control plane: its files, and the arguments that refer to them.
type layout struct {
	dir, bin                     string
	apiPort, etcdPort, peersPort int
	Options
}

func newLayout(dir, bin string, ports []int) layout {
	return layout{dir: dir, bin: bin, apiPort: ports[0], etcdPort: ports[1], peersPort: ports[2]}
}

func (l layout) file(name string) string { return filepath.Join(l.dir, name) }
func (l layout) url() string             { return fmt.Sprintf("https://127.0.0.1:%d", l.apiPort) }
func (l layout) etcdURL() string         { return fmt.Sprintf("http://127.0.0.1:%d", l.etcdPort) }
func (l layout) peersURL() string        { return fmt.Sprintf("http://127.0.0.1:%d", l.peersPort) }

func (l layout) info() Info {
	return Info{
		URL:         l.url(),
		Kubeconfig:  l.file("admin.kubeconfig"),
		CAFile:      l.file("ca.crt"),
		AuditLog:    l.file("audit.log"),
		Bin:         l.bin,
		EtcdURL:     l.etcdURL(),
		EtcdPeerURL: l.peersURL(),
		EtcdData:    l.file("etcd"),
	}
}

// environment returns that of the servers. The caller's is not passed on: no proxy, no KUBECONFIG, and of the Go settings only that of the
// garbage collector.
func (l layout) environment() []string {
	environment := []string{"PATH=" + os.Getenv("PATH"), "HOME=" + l.dir, "TMPDIR=" + l.dir, "GOGC=" + os.Getenv("GOGC")}
	if l.Frugal {
		// With several threads, a server spends much of its time waking them.
		environment = append(environment, "GOMAXPROCS=1")
	}
	return environment
}

func (l layout) etcd() []string {
	return []string{
		"--name=etcd",
		"--data-dir=" + l.file("etcd"),
		"--listen-client-urls=" + l.etcdURL(),
		"--advertise-client-urls=" + l.etcdURL(),
		"--listen-peer-urls=" + l.peersURL(),
		"--initial-advertise-peer-urls=" + l.peersURL(),
		"--initial-cluster=etcd=" + l.peersURL(),
		"--socket-reuse-port", // see ports
		"--unsafe-no-fsync",   // the data is temporary
		"--log-level=warn",
	}
}

func (l layout) apiserver() []string {
	return []string{
		"--etcd-servers=" + l.etcdURL(),
		"--bind-address=127.0.0.1",
		"--advertise-address=127.0.0.1",
		fmt.Sprintf("--secure-port=%d", l.apiPort),
		"--permit-port-sharing",           // see ports
		"--endpoint-reconciler-type=none", // the endpoint of the Service "kubernetes" cannot be a loopback address
		// The API server dials the addresses of Services to call webhooks. On loopback, it fails at once and sends nothing to the network.
		"--service-cluster-ip-range=127.96.0.0/16",
		"--cert-dir=" + l.dir,
		"--tls-cert-file=" + l.file("apiserver.crt"),
		"--tls-private-key-file=" + l.file("apiserver.key"),
		"--client-ca-file=" + l.file("ca.crt"),
		"--service-account-issuer=https://kubernetes.default.svc",
		"--service-account-key-file=" + l.file("service-accounts.key"),
		"--service-account-signing-key-file=" + l.file("service-accounts.key"),
		"--authorization-mode=Node,RBAC",
		"--allow-privileged=true", // as in Talos
		"--enable-admission-plugins=NodeRestriction",
		"--admission-control-config-file=" + l.file("admission.yaml"),
		"--audit-policy-file=" + l.file("audit-policy.yaml"),
		"--audit-log-path=" + l.file("audit.log"),
		"--audit-log-maxsize=4096", // MB: one file for the whole run
		fmt.Sprintf("--enable-priority-and-fairness=%t", !l.Frugal),
		"--profiling=false",
	}
}

func (l layout) controllerManager() []string {
	kubeconfig := l.file("controller-manager.kubeconfig")
	enabled := strings.Join(controllers, ",")
	if l.CheckPolicies {
		enabled += ",validatingadmissionpolicy-status-controller"
	}
	return []string{
		"--kubeconfig=" + kubeconfig,
		"--authentication-kubeconfig=" + kubeconfig,
		"--authorization-kubeconfig=" + kubeconfig,
		"--secure-port=0", // no server
		"--leader-elect=false",
		"--controllers=" + enabled,
		"--use-service-account-credentials",
		"--root-ca-file=" + l.file("issuing.crt"), // as in Talos, Pods get only the issuing CA
		"--service-account-private-key-file=" + l.file("service-accounts.key"),
		"--profiling=false",
	}
}

// write creates the files of the folder and returns the administrator's credentials.
func (l layout) write(caCert, caKey string) (*pair, error) {
	ca, err := loadOrMakeCA(caCert, caKey)
	if err != nil {
		return nil, err
	}
	webhooks, err := ca.issueClient("kube-apiserver-webhooks", "")
	if err != nil {
		return nil, err
	}
	signer, err := newKeyPEM()
	if err != nil {
		return nil, err
	}
	err = l.writeFiles(map[string][]byte{
		"service-accounts.key": signer,
		"audit-policy.yaml":    []byte(auditPolicy),
		"admission.yaml":       fmt.Appendf(nil, admission, l.file("webhooks.kubeconfig")),
		"webhooks.kubeconfig":  webhookKubeconfig(webhooks),
	})
	if err != nil {
		return nil, err
	}
	return l.issueFrom(ca, ca.certPEM)
}

// issueFrom writes the files that depend on the CAs, and returns the administrator's credentials. accepted includes the issuing CA.
func (l layout) issueFrom(ca *authority, accepted []byte) (*pair, error) {
	server, err := ca.issueServer("kube-apiserver", "kubernetes", "kubernetes.default", "kubernetes.default.svc",
		"kubernetes.default.svc.cluster.local", "localhost", "127.0.0.1", "127.96.0.1")
	if err != nil {
		return nil, err
	}
	admin, err := ca.issueClient("kubernetes-admin", "system:masters")
	if err != nil {
		return nil, err
	}
	manager, err := ca.issueClient("system:kube-controller-manager", "")
	if err != nil {
		return nil, err
	}
	admin.issuer = ca
	return admin, l.writeFiles(map[string][]byte{
		"ca.crt":                        accepted,
		"issuing.crt":                   ca.certPEM,
		"apiserver.crt":                 server.certPEM,
		"apiserver.key":                 server.keyPEM,
		"admin.kubeconfig":              l.kubeconfig(ca, admin),
		"controller-manager.kubeconfig": l.kubeconfig(ca, manager),
	})
}

func (l layout) writeFiles(files map[string][]byte) error {
	for name, content := range files {
		if err := os.WriteFile(l.file(name), content, 0o600); err != nil {
			return err
		}
	}
	return nil
}

func (l layout) kubeconfig(ca *authority, user *pair) []byte {
	encode := base64.StdEncoding.EncodeToString
	return fmt.Appendf(nil, `apiVersion: v1
kind: Config
clusters:
- name: ichor
  cluster:
    server: %s
    certificate-authority-data: %s
users:
- name: %[3]s
  user:
    client-certificate-data: %[4]s
    client-key-data: %[5]s
contexts:
- name: ichor
  context:
    cluster: ichor
    user: %[3]s
current-context: ichor
`, l.url(), encode(ca.certPEM), user.name, encode(user.certPEM), encode(user.keyPEM))
}

// webhookKubeconfig sets the client certificate for all webhooks, whatever their host.
func webhookKubeconfig(user *pair) []byte {
	encode := base64.StdEncoding.EncodeToString
	return fmt.Appendf(nil, `apiVersion: v1
kind: Config
users:
- name: "*"
  user:
    client-certificate-data: %s
    client-key-data: %s
`, encode(user.certPEM), encode(user.keyPEM))
}
