// Package manifests renders and applies the Kubernetes objects that Talos manages.
package manifests

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"

	"github.com/siderolabs/talos/pkg/machinery/config/config"
	"github.com/siderolabs/talos/pkg/machinery/resources/k8s"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/yaml"
)

// longestFetch is the timeout of one download.
const longestFetch = 30 * time.Second

// clusterYAML defines one template for each of Talos' own manifests, named after its id.
//
//go:embed cluster.yaml
var clusterYAML string

// Manifest is one row of `talosctl get manifests`.
type Manifest struct {
	ID      string
	Objects []*unstructured.Unstructured
}

// Load returns Talos' own manifests and the config's extra and inline ones, sorted by id.
// Manifests that cannot be downloaded or parsed are left out and reported in the error.
func Load(ctx context.Context, cfg config.Config) ([]Manifest, error) {
	texts, err := builtIn(cfg)
	if err != nil {
		return nil, err
	}

	var failures []error

	download := func(id, url string, headers map[string]string) {
		if text, err := fetch(ctx, url, headers); err != nil {
			failures = append(failures, fmt.Errorf("error downloading %q: %w", url, err))
		} else {
			texts[id] = text
		}
	}

	for _, url := range cfg.Cluster().ExternalCloudProvider().ManifestURLs() {
		download("30-"+url, url, nil)
	}

	for _, manifest := range cfg.K8sExternalManifestConfigs() {
		download("99-"+manifest.Name(), manifest.URL(), manifest.Headers())
	}

	for _, inline := range cfg.K8sInlineManifestConfigs() {
		texts["99-"+inline.Name()] = inline.Contents()
	}

	var manifests []Manifest

	for id, text := range texts {
		if objects, err := parse(text); err != nil {
			failures = append(failures, fmt.Errorf("error updating manifest %q: %w", id, err))
		} else {
			manifests = append(manifests, Manifest{ID: id, Objects: objects})
		}
	}

	slices.SortFunc(manifests, func(a, b Manifest) int { return cmp.Compare(a.ID, b.ID) })

	return manifests, errors.Join(failures...)
}

// builtIn renders those of Talos' own manifests that the config enables, by id.
func builtIn(cfg config.Config) (map[string]string, error) {
	network, token := cfg.K8sNetworkConfig(), cfg.Cluster().Token()
	values := map[string]any{
		"TokenID":      token.ID(),
		"TokenSecret":  token.Secret(),
		"Endpoint":     cfg.K8sClusterConfig().ClusterEndpoint().String(),
		"DNSDomain":    network.DNSDomain(),
		"DNSServiceIP": k8s.DNSServiceAddrs(network.ServiceCIDRs())[0].String(),
		"CoreDNSImage": "",
		"ProxyImage":   "",
		"Flannel":      cfg.K8sFlannelCNIConfig() != nil,
		// ServiceAccounts of Talos, whose Secrets let pods use the Talos API.
		"TalosAPIAccess": cfg.K8sTalosAPIAccessConfig() != nil,
	}

	if dns := cfg.K8sCoreDNSConfig(); dns.Enabled() {
		values["CoreDNSImage"] = dns.Image()
	}

	if proxy := cfg.K8sProxyConfig(); proxy.Enabled() {
		values["ProxyImage"] = proxy.Image()
	}

	parsed, err := template.New("cluster").Funcs(template.FuncMap{"quote": strconv.Quote}).Parse(clusterYAML)
	if err != nil {
		return nil, err
	}

	texts := map[string]string{}

	for _, manifest := range parsed.Templates() {
		var out strings.Builder
		if err := manifest.Execute(&out, values); err != nil {
			return nil, err
		}

		if strings.TrimSpace(out.String()) != "" {
			texts[manifest.Name()] = out.String()
		}
	}

	return texts, nil
}

// parse returns the objects of a YAML stream, with each List replaced by its items.
func parse(text string) ([]*unstructured.Unstructured, error) {
	var objects []*unstructured.Unstructured

	for decoder := yaml.NewYAMLToJSONDecoder(strings.NewReader(text)); ; {
		var document runtime.RawExtension

		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return objects, nil
		} else if err != nil {
			return nil, err
		}

		if len(document.Raw) == 0 || string(document.Raw) == "{}" {
			continue
		}

		object := &unstructured.Unstructured{}
		if err := object.UnmarshalJSON(document.Raw); err != nil {
			return nil, err
		}

		if !object.IsList() {
			objects = append(objects, object)

			continue
		}

		list, err := object.ToList()
		if err != nil {
			return nil, err
		}

		for i := range list.Items {
			objects = append(objects, &list.Items[i])
		}
	}
}

// fetch downloads a manifest as the node does.
func fetch(ctx context.Context, url string, headers map[string]string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, longestFetch)
	defer cancel()

	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}

	for name, value := range headers {
		request.Header.Set(name, value)
	}

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close() //nolint:errcheck

	if response.StatusCode != http.StatusOK {
		return "", errors.New("bad response code: " + strconv.Itoa(response.StatusCode))
	}

	text, err := io.ReadAll(response.Body)

	return string(text), err
}
