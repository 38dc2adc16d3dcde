package machine

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

// pullInterval is the pause between two attempts to pull an image.
const pullInterval = 2 * time.Second

// Pull gets an image into the node's store. What is there is not asked for again, so a node that loses its way to the
// internet goes on with what it runs.
func (b *Boot) Pull(image string) error {
	return b.changeImages(func(stored []string) ([]string, error) {
		if slices.Contains(stored, image) {
			return stored, nil
		}

		return append(stored, image), b.reachRegistry(image)
	})
}

// RemoveImage takes an image out of the node's store.
func (b *Boot) RemoveImage(image string) error {
	return b.changeImages(func(stored []string) ([]string, error) {
		at := slices.Index(stored, image)
		if at < 0 {
			return nil, fmt.Errorf("image %s not found", image)
		}

		return slices.Delete(stored, at, at+1), nil
	})
}

// changeImages adds images to the node's store or removes some, unless the change fails.
func (b *Boot) changeImages(change func(stored []string) ([]string, error)) error {
	b.machine.images.Lock()
	defer b.machine.images.Unlock()

	path := b.machine.Disk().Ephemeral("images.json")

	var stored []string

	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &stored)
	}

	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}

	changed, err := change(stored)
	if err != nil || len(changed) == len(stored) {
		return err
	}

	if data, err = json.Marshal(changed); err != nil {
		return err
	}

	return writeFile(path, data)
}

// errGivenUp is that of a service which Talos does not try to start any more.
var errGivenUp = errors.New("given up, its image was not found")

// pullFor gets the image of a service. Where no registry has it, Talos gives the service up after two minutes, and the lab at once.
func (b *Boot) pullFor(service, image string) error {
	if !b.env.Faults.Take(b.machine.Hardware().Name, FaultServiceImageNotFound) {
		return b.Pull(image)
	}

	b.Services.Set(service, ServiceFailed, fmt.Sprintf("Failed to run pre stage: failed to pull image %q: not found", image))
	b.machine.Note(EventFault, "%s is given up", service)

	return errGivenUp
}

// ErrForbidden ends the error of a pull from a blocked address.
var ErrForbidden = errors.New("403 Forbidden")

// reachRegistry fails as the pull of an image does where no registry answers, or where the registry blocks the address.
func (b *Boot) reachRegistry(image string) error {
	host, path, _ := strings.Cut(image, "/")

	address, err := b.env.Fabric.Internet(b.machine.Hardware())

	switch {
	case err != nil:
		err = fmt.Errorf("dial tcp %s:443: %w", host, err)
	case host == "registry.k8s.io" && b.env.Faults.Blocks(address):
		name, tag, _ := strings.Cut(path, ":")
		err = fmt.Errorf("unexpected status from HEAD request to https://%s/v2/%s/manifests/%s: %w", host, name, tag, ErrForbidden)
	default:
		return nil
	}

	return fmt.Errorf("failed to pull image %q: failed to resolve reference %q: %w", image, image, err)
}
