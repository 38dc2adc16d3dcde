package machine

import (
	"sync"
	"testing"

	"oxide.lab/node/internal/hardware"
)

func TestConcurrentReadsOfANewDiskGetTheSameNodeID(t *testing.T) {
	for range 50 {
		disk := Disk{t.TempDir()}

		var (
			group sync.WaitGroup
			seen  [8]Installed
		)

		for i := range seen {
			group.Go(func() {
				var err error
				if seen[i], err = disk.Installed(hardware.Image{OS: "talos"}); err != nil {
					t.Error(err)
				}
			})
		}

		group.Wait()

		for _, installed := range seen {
			if installed.NodeID != seen[0].NodeID {
				t.Fatal("two identities on one disk")
			}
		}
	}
}
