package manifests

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestManifestFetchSendsHeadersAndReportsFailures(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Key") != "sesame" {
			w.WriteHeader(http.StatusForbidden)
		}

		w.Write([]byte("kind: ConfigMap")) //nolint:errcheck
	}))
	defer server.Close()

	if text, err := fetch(t.Context(), server.URL, map[string]string{"X-Key": "sesame"}); err != nil || text != "kind: ConfigMap" {
		t.Errorf("%q, %v", text, err)
	}

	if _, err := fetch(t.Context(), server.URL, nil); err == nil || !strings.Contains(err.Error(), "403") {
		t.Errorf("told %v", err)
	}
}

func TestInventoryKeysOfAStreamInApplyOrder(t *testing.T) {
	objects, err := parse(`{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: "system:shop"}}
---
# only a comment
---
apiVersion: v1
kind: List
items:
- {apiVersion: apps/v1, kind: Deployment, metadata: {name: web, namespace: shop}}
- {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
`)
	if err != nil {
		t.Fatal(err)
	}

	var keys []string
	for _, object := range inOrder([]Manifest{{Objects: objects}}) {
		keys = append(keys, inventoryKey(object))
	}

	want := "_shop__Namespace _system__shop_rbac.authorization.k8s.io_ClusterRole shop_web_apps_Deployment"
	if got := strings.Join(keys, " "); got != want {
		t.Errorf("got %s", got)
	}
}
