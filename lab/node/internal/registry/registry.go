// Package registry serves images to containers that reach nothing outside: those made of files on this computer, and those of
// other registries that this computer reaches.
package registry

import (
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"
)

// Registry answers as a registry does for every host and every user.
type Registry struct {
	// Find returns the image of a name, without its host, and a tag; nil if there is none, an error while there is none yet.
	Find func(name, tag string) (*Image, error)

	mu     sync.Mutex
	blobs  map[digest.Digest]blob
	images map[string]digest.Digest
	layers map[string]*layerDigest
}

// Image is what a container starts with.
type Image struct {
	Layers     []Layer
	Entrypoint []string
}

// blob is some content, which may be made anew for each reader.
type blob struct {
	kind  string
	size  int64
	write func(to io.Writer) error
}

func text(kind string, data []byte) blob {
	return blob{kind, int64(len(data)), func(to io.Writer) error {
		_, err := to.Write(data)

		return err
	}}
}

// layerDigest is a layer whose digest is known, or is being found out.
type layerDigest struct {
	once       sync.Once
	descriptor ocispec.Descriptor
	err        error
}

// ServeHTTP implements http.Handler.
func (r *Registry) ServeHTTP(w http.ResponseWriter, request *http.Request) {
	path, found := strings.CutPrefix(request.URL.Path, "/v2/")
	if !found {
		http.NotFound(w, request)

		return
	}

	if path == "" {
		return
	}

	name, reference, isManifest := strings.Cut(path, "/manifests/")
	if !isManifest {
		name, reference, _ = strings.Cut(path, "/blobs/")
	}

	key := digest.Digest(reference)

	if isManifest && !isDigest(reference) {
		var err error
		if key, err = r.manifest(name, reference); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)

			return
		}
	}

	r.mu.Lock()
	content, known := r.blobs[key]
	r.mu.Unlock()

	if !known {
		if err := fetch(w, request, name, reference, isManifest); err != nil {
			refuse(w, err)
		}

		return
	}

	w.Header().Set("Content-Type", content.kind)
	w.Header().Set("Content-Length", strconv.FormatInt(content.size, 10))
	w.Header().Set("Docker-Content-Digest", key.String())

	if request.Method != http.MethodHead {
		content.write(w) //nolint:errcheck // the caller is gone
	}
}

func isDigest(reference string) bool { return strings.Contains(reference, ":") }

// manifest makes the manifest of an image and returns its digest; an empty one if there is no such image.
func (r *Registry) manifest(name, tag string) (digest.Digest, error) {
	r.mu.Lock()
	known := r.images[name+":"+tag]
	r.mu.Unlock()

	if known != "" {
		return known, nil
	}

	image, err := r.Find(name, tag)
	if image == nil {
		return "", err
	}

	config := ocispec.Image{Platform: platform(), Config: ocispec.ImageConfig{Entrypoint: image.Entrypoint}}
	config.RootFS.Type = "layers"

	manifest := ocispec.Manifest{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: ocispec.MediaTypeImageManifest}

	for _, layer := range image.Layers {
		descriptor, err := r.measure(layer)
		if err != nil {
			return "", err
		}

		manifest.Layers = append(manifest.Layers, descriptor)
		config.RootFS.DiffIDs = append(config.RootFS.DiffIDs, descriptor.Digest)
	}

	configured, err := json.Marshal(config)
	if err != nil {
		return "", err
	}

	manifest.Config = r.storeBlob(text(ocispec.MediaTypeImageConfig, configured), digest.FromBytes(configured))

	whole, err := json.Marshal(manifest)
	if err != nil {
		return "", err
	}

	made := r.storeBlob(text(ocispec.MediaTypeImageManifest, whole), digest.FromBytes(whole)).Digest

	r.mu.Lock()
	defer r.mu.Unlock()

	if r.images == nil {
		r.images = map[string]digest.Digest{}
	}

	r.images[name+":"+tag] = made

	return made, nil
}

func (r *Registry) storeBlob(content blob, key digest.Digest) ocispec.Descriptor {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.blobs == nil {
		r.blobs = map[digest.Digest]blob{}
	}

	r.blobs[key] = content

	return ocispec.Descriptor{MediaType: content.kind, Digest: key, Size: content.size}
}

// measure finds out size and digest of a layer, once.
func (r *Registry) measure(layer Layer) (ocispec.Descriptor, error) {
	key := layer.key()

	r.mu.Lock()
	if r.layers == nil {
		r.layers = map[string]*layerDigest{}
	}

	cached := r.layers[key]
	if cached == nil {
		cached = &layerDigest{}
		r.layers[key] = cached
	}
	r.mu.Unlock()

	cached.once.Do(func() {
		digester, count := digest.Canonical.Digester(), &counter{}
		if cached.err = layer.write(io.MultiWriter(digester.Hash(), count)); cached.err == nil {
			cached.descriptor = r.storeBlob(blob{ocispec.MediaTypeImageLayer, count.size, layer.write}, digester.Digest())
		}
	})

	return cached.descriptor, cached.err
}

type counter struct{ size int64 }

func (c *counter) Write(data []byte) (int, error) {
	c.size += int64(len(data))

	return len(data), nil
}
