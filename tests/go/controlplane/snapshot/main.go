//go:build kubernetes

// Command snapshot saves, restores and generates snapshots of etcd. It has a build tag for the same reason as the command servers.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/lease"
	"go.uber.org/zap"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

const usage = `usage: snapshot save FILE CLIENT_URL
       snapshot restore FILE DATA_DIR PEER_URL SKIP_HASH_CHECK
       snapshot generate FILE CA_FILE PADDING_BYTES`

// valueSize is the size of each value that pads a generated snapshot. With its key, it fills whole pages of the database.
const valueSize = 32<<10 - 256

func main() {
	log.SetFlags(0)
	if err := run(os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(args []string) error {
	manager := snapshot.NewV3(zap.NewNop())
	switch {
	case len(args) == 3 && args[0] == "save":
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		_, err := manager.Save(ctx, clientv3.Config{Endpoints: args[2:], Logger: zap.NewNop()}, args[1])
		return err
	case len(args) == 5 && args[0] == "restore":
		// The same calls as in recoverFromSnapshot of Talos.
		if _, err := manager.Status(args[1]); err != nil {
			return err
		}
		return manager.Restore(snapshot.RestoreConfig{
			SnapshotPath:   args[1],
			Name:           "etcd",
			OutputDataDir:  args[2],
			PeerURLs:       []string{args[3]},
			InitialCluster: "etcd=" + args[3],
			SkipHashCheck:  args[4] == "true",
		})
	case len(args) == 4 && args[0] == "generate":
		ca, err := os.ReadFile(args[2])
		if err != nil {
			return err
		}
		padding, err := strconv.Atoi(args[3])
		if err != nil {
			return err
		}
		return generate(args[1], string(ca), padding)
	}
	return errors.New(usage)
}

// generate runs an etcd without listeners, stores the CA as kube-apiserver does, and writes the database and its hash.
func generate(path, ca string, padding int) error {
	config := embed.NewConfig()
	config.Dir = path + ".etcd"
	defer os.RemoveAll(config.Dir)
	config.ListenClientUrls, config.ListenPeerUrls = nil, nil
	config.TickMs, config.ElectionMs = 10, 100
	config.UnsafeNoFsync = true
	config.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	etcd, err := embed.StartEtcd(config)
	if err != nil {
		return err
	}
	defer etcd.Close()
	<-etcd.Server.ReadyNotify()

	put := func(namespace, name string, content corev1.ConfigMap) error {
		content.ObjectMeta = metav1.ObjectMeta{Namespace: namespace, Name: name}
		raw, err := content.Marshal()
		if err != nil {
			return err
		}
		envelope := runtime.Unknown{TypeMeta: runtime.TypeMeta{APIVersion: "v1", Kind: "ConfigMap"}, Raw: raw}
		value, err := envelope.Marshal()
		if err != nil {
			return err
		}
		key := fmt.Appendf(nil, "/registry/configmaps/%s/%s", namespace, name)
		etcd.Server.KV().Put(key, append([]byte("k8s\x00"), value...), lease.NoLease)
		return nil
	}
	authentication := corev1.ConfigMap{Data: map[string]string{"client-ca-file": ca}}
	if err := put("kube-system", "extension-apiserver-authentication", authentication); err != nil {
		return err
	}
	// The first half of each value is random, and the second half compresses well.
	value := bytes.Repeat([]byte("padding "), valueSize/8)
	for number := range padding / valueSize {
		rand.Read(value[:valueSize/2])
		content := corev1.ConfigMap{BinaryData: map[string][]byte{"padding": value}}
		if err := put("default", fmt.Sprintf("padding-%d", number), content); err != nil {
			return err
		}
	}

	file, err := os.Create(path)
	if err != nil {
		return err
	}
	defer file.Close()
	database := etcd.Server.Backend().Snapshot()
	defer database.Close()
	hash := sha256.New()
	if _, err := database.WriteTo(io.MultiWriter(file, hash)); err != nil {
		return err
	}
	_, err = file.Write(hash.Sum(nil))
	return err
}
