package provider

import (
	"context"
	"errors"
	"testing"

	"github.com/pulumi/pulumi/sdk/v3/go/common/resource"
	pulumirpc "github.com/pulumi/pulumi/sdk/v3/proto/go"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/emptypb"

	"oxide.lab/plugins/internal/schema"
)

type listeningEngine struct {
	pulumirpc.EngineClient
	logged []string
}

func (e *listeningEngine) Log(_ context.Context, req *pulumirpc.LogRequest, _ ...grpc.CallOption) (*emptypb.Empty, error) {
	e.logged = append(e.logged, req.GetMessage())
	return &emptypb.Empty{}, nil
}

func TestTheErrorOfAFrameworkFunctionIsAlsoLogged(t *testing.T) {
	fail := func(context.Context, schema.Values) (resource.PropertyMap, error) { return nil, errors.New("quoted") }
	engine := &listeningEngine{}
	server := New(&Spec{Functions: map[string]*Function{"f": {Framework: true, Call: fail}}})
	server.engine = engine

	_, err := server.Invoke(t.Context(), &pulumirpc.InvokeRequest{Tok: "f"})

	if err == nil || len(engine.logged) != 1 || engine.logged[0] != "[ERROR] quoted" {
		t.Errorf("the error is %v, and the log %q", err, engine.logged)
	}
}
