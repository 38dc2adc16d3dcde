package hcloud

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pulumi/pulumi/sdk/v3/go/common/resource"
	"github.com/pulumi/pulumi/sdk/v3/go/common/resource/plugin"
	"github.com/pulumi/pulumi/sdk/v3/go/common/util/rpcutil/rpcerror"
	pulumirpc "github.com/pulumi/pulumi/sdk/v3/proto/go"
	"google.golang.org/protobuf/types/known/structpb"

	"oxide.lab/plugins/internal/provider"
)

const serverURN = "urn:pulumi:s::p::hcloud:index/server:Server::node"

// api is a server API that knows one server; it keeps the bodies of requests.
type api struct {
	bodies map[string]map[string]any
	// set replaces parts of the server that is shown.
	set *strings.Replacer
	// noAddress lets attachments to networks fail.
	noAddress bool
}

func (a *api) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path := r.Method + " " + strings.TrimPrefix(r.URL.Path, "/v1")
	var body map[string]any
	_ = json.NewDecoder(r.Body).Decode(&body)
	a.bodies[path] = body
	const (
		done   = `{"id":1,"status":"success","progress":100,"command":"x","resources":[]}`
		kind   = `{"id":1,"name":"cx33","cores":4,"memory":8,"disk":80,"architecture":"x86","locations":[],"prices":[]}`
		server = `{"id":1001,"name":"node","status":"running","server_type":` + kind + `,
			"location":{"id":1,"name":"nbg1"},"image":{"id":9,"type":"snapshot","architecture":"x86","labels":{}},
			"labels":{"a":"b"},"primary_disk_size":80,"protection":{"delete":false,"rebuild":false},
			"public_net":{"ipv4":{"id":3,"ip":"192.0.2.1"},"ipv6":{"id":4,"ip":"2001:db8::/64"},"firewalls":[{"id":5,"status":"applied"}]},
			"private_net":[{"network":2,"ip":"10.0.0.11","alias_ips":[],"mac_address":"86:00"}]}`
	)
	w.Header().Set("Content-Type", "application/json")
	switch path {
	case "GET /server_types":
		fmt.Fprintf(w, `{"server_types":[%s]}`, kind)
	case "GET /images/9":
		fmt.Fprint(w, `{"image":{"id":9,"type":"snapshot","architecture":"x86","labels":{}}}`)
	case "POST /servers":
		if body["name"] == "taken" {
			w.WriteHeader(http.StatusConflict)
			fmt.Fprint(w, `{"error":{"code":"uniqueness_error","message":"server name is already used"}}`)
			return
		}
		fmt.Fprintf(w, `{"server":%s,"action":%s,"next_actions":[%s]}`, server, done, done)
	case "POST /servers/1001/actions/attach_to_network":
		if a.noAddress {
			w.WriteHeader(http.StatusUnprocessableEntity)
			fmt.Fprint(w, `{"error":{"code":"ip_not_available","message":"IP 10.0.0.11 is not available"}}`)
			return
		}
		fmt.Fprintf(w, `{"action":%s}`, done)
	case "POST /servers/1001/actions/change_protection", "POST /servers/1001/actions/disable_backup",
		"POST /servers/1001/actions/detach_from_network":
		fmt.Fprintf(w, `{"action":%s}`, done)
	case "GET /networks/2":
		fmt.Fprint(w, `{"network":{"id":2,"ip_range":"10.0.0.0/16","subnets":[]}}`)
	case "GET /actions":
		fmt.Fprintf(w, `{"actions":[%s]}`, done)
	case "GET /servers/1001", "PUT /servers/1001":
		fmt.Fprintf(w, `{"server":%s}`, a.set.Replace(server))
	default:
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprint(w, `{"error":{"code":"not_found","message":"server not found"}}`)
	}
}

func start(t *testing.T) (*provider.Server, *api) {
	t.Helper()
	fake := &api{bodies: map[string]map[string]any{}, set: strings.NewReplacer()}
	listener := httptest.NewServer(fake)
	t.Cleanup(listener.Close)
	server := provider.New(Spec())
	_, err := server.Configure(t.Context(), &pulumirpc.ConfigureRequest{Args: pack(t, map[string]any{
		"token": strings.Repeat("x", 64), "endpoint": listener.URL + "/v1", "pollInterval": "1ms",
	})})
	if err != nil {
		t.Fatal(err)
	}
	return server, fake
}

func pack(t *testing.T, values map[string]any) *structpb.Struct {
	t.Helper()
	props, err := plugin.MarshalProperties(resource.NewPropertyMapFromMap(values),
		plugin.MarshalOptions{KeepSecrets: true, KeepUnknowns: true})
	if err != nil {
		t.Fatal(err)
	}
	return props
}

func wanted(more map[string]any) map[string]any {
	out := map[string]any{
		"name": "node", "serverType": "cx33", "image": "9", "location": "nbg1", "userData": "machine config",
		"labels": map[string]any{"a": "b"}, "firewallIds": []any{5},
		"networks": []any{map[string]any{"subnetId": "2-10.0.0.0/24", "ip": "10.0.0.11"}},
	}
	for key, value := range more {
		out[key] = value
	}
	return out
}

func checked(t *testing.T, s *provider.Server, news map[string]any) *structpb.Struct {
	t.Helper()
	resp, err := s.Check(t.Context(), &pulumirpc.CheckRequest{Urn: serverURN, News: pack(t, news)})
	if err != nil || len(resp.GetFailures()) > 0 {
		t.Fatal(err, resp.GetFailures())
	}
	return resp.GetInputs()
}

func created(t *testing.T, s *provider.Server) *structpb.Struct {
	t.Helper()
	resp, err := s.Create(t.Context(), &pulumirpc.CreateRequest{Urn: serverURN, Properties: checked(t, s, wanted(nil))})
	if err != nil || resp.GetId() != "1001" {
		t.Fatal(resp, err)
	}
	return resp.GetProperties()
}

func TestServerIsCreatedWithItsFirewallsAndAttachedToItsSubnet(t *testing.T) {
	s, fake := start(t)
	state := created(t, s).GetFields()
	body := fake.bodies["POST /servers"]
	if body["user_data"] != "machine config" || fmt.Sprint(body["firewalls"]) != "[map[firewall:5]]" {
		t.Errorf("request %v", body)
	}
	attach := fake.bodies["POST /servers/1001/actions/attach_to_network"]
	if attach["ip_range"] != "10.0.0.0/24" || attach["ip"] != "10.0.0.11" || attach["network"] != float64(2) {
		t.Errorf("attachment %v", attach)
	}
	for key, want := range map[string]string{
		"userData": userDataHash("machine config"), "ipv4Address": "192.0.2.1", "ipv6Address": "2001:db8::1", "image": "9",
	} {
		if got := state[key].GetStringValue(); got != want {
			t.Errorf("%s = %q, want %q", key, got, want)
		}
	}
}

func TestServerIsUpdatedOrReplacedAsByTheOfficialProvider(t *testing.T) {
	s, _ := start(t)
	state := created(t, s)
	cases := map[string]struct {
		change   map[string]any
		diffs    string
		replaces string
	}{
		"nothing":     {nil, "[]", "[]"},
		"labels":      {map[string]any{"labels": map[string]any{"a": "c"}}, "[labels]", "[]"},
		"server type": {map[string]any{"serverType": "cx43"}, "[serverType]", "[]"},
		"user data":   {map[string]any{"userData": "other"}, "[userData]", "[userData]"},
		"image":       {map[string]any{"image": "10"}, "[image]", "[image]"},
		"location":    {map[string]any{"location": "fsn1"}, "[location]", "[location]"},
		"address": {map[string]any{"networks": []any{map[string]any{"subnetId": "2-10.0.0.0/24", "ip": "10.0.0.12"}}},
			"[networks]", "[]"},
		"firewalls": {map[string]any{"firewallIds": []any{5, 6}}, "[firewallIds]", "[]"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			resp, err := s.Diff(t.Context(), &pulumirpc.DiffRequest{
				Urn: serverURN, Id: "1001", Olds: state, News: checked(t, s, wanted(c.change)),
			})
			if err != nil {
				t.Fatal(err)
			}
			if fmt.Sprint(resp.GetDiffs()) != c.diffs || fmt.Sprint(resp.GetReplaces()) != c.replaces {
				t.Errorf("diffs %v, replaces %v", resp.GetDiffs(), resp.GetReplaces())
			}
			if resp.GetDeleteBeforeReplace() != (c.replaces != "[]") {
				t.Error("a fixed name must be freed before it is used again")
			}
		})
	}
}

func TestServerRefusesContradictoryNetworks(t *testing.T) {
	s, _ := start(t)
	for text, networks := range map[string][]any{
		"must specify either network_id or subnet_id": {map[string]any{"ip": "10.0.0.1"}},
		"outside subnet IP range":                     {map[string]any{"subnetId": "2-10.0.0.0/24", "ip": "10.0.1.1"}},
		"does not belong to the specified network_id": {map[string]any{"subnetId": "2-10.0.0.0/24", "networkId": 3}},
		"each network once":                           {map[string]any{"subnetId": "2-10.0.0.0/24"}, map[string]any{"networkId": 2}},
	} {
		_, err := s.Create(t.Context(), &pulumirpc.CreateRequest{
			Urn: serverURN, Preview: true, Properties: checked(t, s, wanted(map[string]any{"networks": networks})),
		})
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%v\ninstead of %q", err, text)
		}
	}
}

func TestApiErrorsCarryTheirCode(t *testing.T) {
	s, _ := start(t)
	_, err := s.Create(t.Context(), &pulumirpc.CreateRequest{
		Urn: serverURN, Properties: checked(t, s, wanted(map[string]any{"name": "taken"})),
	})
	if err == nil || err.Error() != "1 error occurred:\n\t* server name is already used (uniqueness_error)\n\n" {
		t.Errorf("%q", err)
	}
}

func TestDeletingAGoneServerFailsAsWithTheOfficialProvider(t *testing.T) {
	s, _ := start(t)
	_, err := s.Delete(t.Context(), &pulumirpc.DeleteRequest{Urn: serverURN, Id: "77", Properties: pack(t, wanted(nil))})
	if err == nil || !strings.Contains(err.Error(), "server not found (not_found)") {
		t.Errorf("%v", err)
	}
	resp, err := s.Read(t.Context(), &pulumirpc.ReadRequest{Urn: serverURN, Id: "77", Properties: pack(t, wanted(nil))})
	if err != nil || resp.GetId() != "" {
		t.Errorf("%v, %v", resp, err)
	}
}

func TestAGoneFirewallOrPlacementGroupCrashesThePlugin(t *testing.T) {
	s, _ := start(t)
	const prefix = "urn:pulumi:s::p::hcloud:index/"
	olds, news := pack(t, map[string]any{"name": "a"}), pack(t, map[string]any{"name": "b"})
	crashes := func(name string, call func()) {
		defer func() {
			if recover() == nil {
				t.Errorf("%s did not crash", name)
			}
		}()
		call()
	}
	for _, kind := range []string{"firewall:Firewall", "placementGroup:PlacementGroup"} {
		crashes(kind, func() {
			_, _ = s.Update(t.Context(), &pulumirpc.UpdateRequest{Urn: prefix + kind + "::a", Id: "7", Olds: olds, News: news})
		})
	}
	crashes("the deletion", func() {
		_, _ = s.Delete(t.Context(), &pulumirpc.DeleteRequest{Urn: prefix + "firewall:Firewall::a", Id: "7", Properties: olds})
	})
}

func TestOnlyTheSecondRefreshDropsAGoneSubnet(t *testing.T) {
	s, _ := start(t)
	id := "2-10.0.1.0/24"
	for _, want := range []string{"2-<nil>", ""} {
		resp, err := s.Read(t.Context(), &pulumirpc.ReadRequest{
			Urn: "urn:pulumi:s::p::hcloud:index/networkSubnet:NetworkSubnet::a", Id: id,
		})
		if id = resp.GetId(); err != nil || id != want {
			t.Fatalf("%q, %v", id, err)
		}
	}
}

func refreshed(t *testing.T, s *provider.Server, inputs, state *structpb.Struct) *pulumirpc.ReadResponse {
	t.Helper()
	resp, err := s.Read(t.Context(), &pulumirpc.ReadRequest{Urn: serverURN, Id: "1001", Inputs: inputs, Properties: state})
	if err != nil {
		t.Fatal(err)
	}
	return resp
}

func TestUpdateAfterRefreshRevertsDriftUnlessIgnored(t *testing.T) {
	s, fake := start(t)
	state := created(t, s)
	fake.set = strings.NewReplacer(
		`"protection":{"delete":false,"rebuild":false}`, `"protection":{"delete":true,"rebuild":true},"backup_window":"22-02"`,
		`"private_net":[`, `"private_net":[{"network":8,"ip":"10.9.0.2","alias_ips":[],"mac_address":"86:01"},`,
	)
	found := refreshed(t, s, checked(t, s, wanted(nil)), state)
	news := checked(t, s, wanted(nil))
	diff, err := s.Diff(t.Context(), &pulumirpc.DiffRequest{
		Urn: serverURN, Id: "1001", Olds: found.GetProperties(), OldInputs: found.GetInputs(), News: news,
	})
	if err != nil || fmt.Sprint(diff.GetDiffs()) != "[backups deleteProtection networks rebuildProtection]" {
		t.Errorf("%v, %v", diff, err)
	}
	ignored := []string{"backups", "deleteProtection", "rebuildProtection", "networks"}
	for _, ignore := range [][]string{ignored, nil} {
		fake.bodies = map[string]map[string]any{}
		_, err = s.Update(t.Context(), &pulumirpc.UpdateRequest{
			Urn: serverURN, Id: "1001", Olds: found.GetProperties(), News: news, IgnoreChanges: ignore,
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, action := range []string{"disable_backup", "change_protection", "detach_from_network"} {
			if _, asked := fake.bodies["POST /servers/1001/actions/"+action]; asked == (ignore != nil) {
				t.Errorf("ignoring %v: %s asked for: %v", ignore, action, asked)
			}
		}
	}
}

func TestAFailedAttachmentIsRecordedAsPlanned(t *testing.T) {
	s, fake := start(t)
	fake.noAddress = true
	_, err := s.Create(t.Context(), &pulumirpc.CreateRequest{Urn: serverURN, Properties: checked(t, s, wanted(nil))})
	details := rpcerror.Convert(err).Details()
	if len(details) != 1 {
		t.Fatal(err)
	}
	state := details[0].(*pulumirpc.ErrorResourceInitFailed).GetProperties()
	network := state.GetFields()["networks"].GetListValue().GetValues()[0].GetStructValue().GetFields()
	if network["ip"].GetStringValue() != "10.0.0.11" || network["macAddress"] == nil ||
		network["macAddress"].GetStringValue() != "" || state.GetFields()["id"].GetStringValue() != "1001" {
		t.Errorf("recorded %v", state)
	}
	fake.noAddress = false
	fake.bodies = map[string]map[string]any{}
	next, err := s.Update(t.Context(), &pulumirpc.UpdateRequest{
		Urn: serverURN, Id: "1001", Olds: state, News: checked(t, s, wanted(nil)),
	})
	if _, asked := fake.bodies["POST /servers/1001/actions/attach_to_network"]; err != nil || asked {
		t.Fatalf("the next run attached the server: %v, %v", asked, err)
	}
	network = next.GetProperties().GetFields()["networks"].GetListValue().GetValues()[0].GetStructValue().GetFields()
	if network["macAddress"].GetStringValue() != "" {
		t.Errorf("the next run recorded an attachment that only a refresh shows: %v", network)
	}
}

func TestReadWithoutARecordedIDFailsOrFindsNothing(t *testing.T) {
	s, _ := start(t)
	for kind, want := range map[string]string{
		"primaryIp:PrimaryIp":                     "",
		"loadBalancerNetwork:LoadBalancerNetwork": "Unexpected id '', expected '$LOAD_BALANCER_ID-$NETWORK_ID'",
		"serverNetwork:ServerNetwork":             "Unexpected id '', expected '$SERVER_ID-$NETWORK_ID'",
		"rdns:Rdns":                               "Unexpected id ''",
		"sshKey:SshKey":                           "Unexpected id ''",
	} {
		inputs := pack(t, map[string]any{"name": "n"})
		resp, err := s.Read(t.Context(), &pulumirpc.ReadRequest{
			Urn: "urn:pulumi:s::p::hcloud:index/" + kind + "::r", Id: "7", Inputs: inputs, Properties: inputs,
		})
		if want == "" && (err != nil || resp.GetId() != "") || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, %v", kind, resp, err)
		}
	}
}

func TestImportedServerHasNeitherUserDataNorNetworks(t *testing.T) {
	s, _ := start(t)
	resp, err := s.Read(t.Context(), &pulumirpc.ReadRequest{Urn: serverURN, Id: "1001"})
	if err != nil {
		t.Fatal(err)
	}
	inputs := resp.GetInputs().GetFields()
	if inputs["name"].GetStringValue() != "node" || inputs["image"].GetStringValue() != "9" {
		t.Errorf("inputs %v", inputs)
	}
	if inputs["userData"] != nil || inputs["networks"] != nil || inputs["status"] != nil {
		t.Errorf("inputs hold what cannot be read or set: %v", inputs)
	}
}

func TestTokenMustHaveItsLength(t *testing.T) {
	s, _ := start(t)
	resp, err := s.CheckConfig(t.Context(), &pulumirpc.CheckRequest{
		Urn: "urn:pulumi:s::p::pulumi:providers:hcloud::default", News: pack(t, map[string]any{"token": "short"}),
	})
	if err != nil || len(resp.GetFailures()) != 1 ||
		!strings.Contains(resp.GetFailures()[0].GetReason(), "must be exactly 64 characters long") {
		t.Errorf("%v, %v", resp, err)
	}
}

func TestFirewallAddressesAreNormalizedToCIDRs(t *testing.T) {
	for given, want := range map[string]string{
		"10.0.0.0/8": "10.0.0.0/8", "192.0.2.1": "192.0.2.1/32", "2001:DB8::1": "2001:db8::1/128", "::/0": "::/0", "x": "x",
	} {
		if got := normalRange(given); got != want {
			t.Errorf("%s became %s, want %s", given, got, want)
		}
	}
	if checkRange(resource.NewProperty("10.0.0.1/8")) == nil || checkRange(resource.NewProperty("x")) == nil {
		t.Error("accepted host bits or nonsense")
	}
}

func TestSubnetIDsAreNetworkAndRange(t *testing.T) {
	network, ipRange, err := parseSubnetID("12-10.0.0.0/24")
	if err != nil || network.ID != 12 || ipRange.String() != "10.0.0.0/24" {
		t.Errorf("%v %v %v", network, ipRange, err)
	}
	for _, bad := range []string{"", "12", "x-10.0.0.0/24", "12-10.0.0.0"} {
		if _, _, err := parseSubnetID(bad); err == nil {
			t.Errorf("accepted %q", bad)
		}
	}
}
