package talos

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pulumi/pulumi/sdk/v3/go/common/resource"
	pulumirpc "github.com/pulumi/pulumi/sdk/v3/proto/go"
	machineapi "github.com/siderolabs/talos/pkg/machinery/api/machine"
	storageapi "github.com/siderolabs/talos/pkg/machinery/api/storage"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"oxide.lab/plugins/internal/provider"
	"oxide.lab/plugins/internal/schema"
)

const bootstrapURN = "urn:pulumi:s::p::talos:machine/bootstrap:Bootstrap::bootstrap"

// fakeNode is a node in maintenance mode that keeps what it is asked.
type fakeNode struct {
	machineapi.UnimplementedMachineServiceServer
	storageapi.UnimplementedStorageServiceServer

	mu     sync.Mutex
	boots  int
	refuse error
}

func (m *fakeNode) Disks(context.Context, *emptypb.Empty) (*storageapi.DisksResponse, error) {
	return &storageapi.DisksResponse{Messages: []*storageapi.Disks{{}}}, nil
}

func (m *fakeNode) Bootstrap(context.Context, *machineapi.BootstrapRequest) (*machineapi.BootstrapResponse, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.boots++
	return &machineapi.BootstrapResponse{Messages: []*machineapi.Bootstrap{{}}}, m.refuse
}

func (m *fakeNode) serve(t *testing.T) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(&tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, MinVersion: tls.VersionTLS12,
	})))
	machineapi.RegisterMachineServiceServer(server, m)
	storageapi.RegisterStorageServiceServer(server, m)
	go server.Serve(listener) //nolint:errcheck
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

func TestBootstrapRepeatsAlreadyBootstrappedUntilItsTimeout(t *testing.T) {
	node := &fakeNode{refuse: status.Error(codes.AlreadyExists, "etcd data directory is not empty")}
	s := provider.New(Spec())
	_, err := s.Create(t.Context(), &pulumirpc.CreateRequest{Urn: bootstrapURN, Properties: pack(t, resource.PropertyMap{
		"node": schema.Text(node.serve(t)), "clientConfiguration": newSecrets(t)["clientConfiguration"],
		"timeouts": object(resource.PropertyMap{"create": schema.Text("2s")}),
	})})
	if err == nil || !strings.Contains(err.Error(), "etcd data directory is not empty") || node.boots < 2 {
		t.Errorf("%d tries, %v", node.boots, err)
	}
}

func TestBootstrapCannotBeImported(t *testing.T) {
	_, err := provider.New(Spec()).Read(t.Context(), &pulumirpc.ReadRequest{Urn: bootstrapURN, Id: "machine_bootstrap"})
	if err == nil || !strings.Contains(err.Error(), "byte-for-byte") {
		t.Errorf("%v", err)
	}
}
