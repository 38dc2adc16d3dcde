package machine

import (
	"context"
	"errors"
	"fmt"

	"github.com/cosi-project/runtime/pkg/safe"
	blockpb "github.com/siderolabs/talos/pkg/machinery/api/resource/definitions/block"
	"github.com/siderolabs/talos/pkg/machinery/cel/celenv"
	"github.com/siderolabs/talos/pkg/machinery/config/config"
	"github.com/siderolabs/talos/pkg/machinery/constants"
	"github.com/siderolabs/talos/pkg/machinery/resources/block"
)

// writeUserVolumes writes the status of each user volume; attached are the IDs of the server's Hetzner volumes. As in
// Talos, a volume that is ready stays so until the next boot, even if its disk is detached.
func (b *Boot) writeUserVolumes(ctx context.Context, attached []int) {
	list, err := safe.StateListAll[*block.VolumeStatus](ctx, b.State)
	if err != nil {
		return
	}

	old := map[string]*block.VolumeStatus{}

	for status := range list.All() {
		if _, isUsers := status.Metadata().Labels().Get(block.UserVolumeLabel); isUsers {
			old[status.Metadata().ID()] = status
		}
	}

	for _, volume := range b.Config().UserVolumeConfigs() {
		id := constants.UserVolumePrefix + volume.Name()
		if known := old[id]; known == nil || known.TypedSpec().Phase != block.VolumePhaseReady {
			b.put(ctx, userVolumeStatus(id, volume, attached))
		}

		delete(old, id)
	}

	for _, status := range old {
		drop(ctx, b.State, status)
	}
}

func userVolumeStatus(id string, volume config.UserVolumeConfig, attached []int) *block.VolumeStatus {
	status := block.NewVolumeStatus(block.NamespaceName, id)
	status.Metadata().Labels().Set(block.UserVolumeLabel, "")

	spec := status.TypedSpec()
	spec.Type, spec.Phase = volume.Type().ValueOr(block.VolumeTypePartition), block.VolumePhaseReady

	if spec.Type == block.VolumeTypeDirectory {
		return status
	}

	disk, err := selectedDisk(volume, attached)
	if err != nil {
		spec.Phase, spec.ErrorMessage = block.VolumePhaseFailed, err.Error()

		return status
	}

	spec.ParentLocation = disk

	if encryption := volume.Encryption(); encryption != nil {
		spec.EncryptionProvider = encryption.Provider()
	}

	return status
}

// selectedDisk returns the first disk that the volume's selector matches. Every disk has room and no filesystem.
func selectedDisk(volume config.UserVolumeConfig, attached []int) (string, error) {
	disks := []*blockpb.DiskSpec{{DevPath: "/dev/sda", Model: "QEMU HARDDISK"}}

	for i, id := range attached {
		link := fmt.Sprintf("/dev/disk/by-id/scsi-0HC_Volume_%d", id)
		disks = append(disks, &blockpb.DiskSpec{DevPath: fmt.Sprintf("/dev/sd%c", 'b'+i), Model: "Volume", Symlinks: []string{link}})
	}

	if selector, ok := volume.Provisioning().DiskSelector().Get(); ok {
		for i, disk := range disks {
			matches, err := selector.EvalBool(celenv.DiskLocator(), map[string]any{"disk": disk, "system_disk": i == 0})
			if err != nil {
				return "", fmt.Errorf("error evaluating disk locator: %w", err)
			}

			if matches {
				return disk.DevPath, nil
			}
		}
	}

	return "", errors.New("no disks matched selector for volume")
}
