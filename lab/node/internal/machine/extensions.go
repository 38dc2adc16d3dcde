package machine

import (
	"slices"

	"github.com/siderolabs/talos/pkg/machinery/config/config"
)

// tailscaleSchematic is the Image Factory id of a system whose only extension is siderolabs/tailscale.
const tailscaleSchematic = "4a0d65c669d46663f377e7161e50cfd570c401f26fd9e7bda34a0216b6f1922b"

// syncExtensionServices runs Tailscale's service, which waits for its ExtensionServiceConfig.
func (b *Boot) syncExtensionServices() {
	const id = "ext-tailscale"

	if b.Installed.Schematic != tailscaleSchematic {
		return
	}

	configured := slices.ContainsFunc(b.Config().ExtensionServiceConfigs(), func(document config.ExtensionServiceConfig) bool {
		return "ext-"+document.Name() == id
	})

	if configured {
		b.Services.Set(id, ServiceRunning, started(id, 2100))
	} else {
		b.Services.Set(id, ServiceWaiting, "Waiting for extension service config")
	}
}
