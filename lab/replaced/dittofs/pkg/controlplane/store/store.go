// Package store and its siblings stand in for the NFS server of `talosctl cluster create`, which the lab never runs. The real
// one adds 350 packages to the build, with SQLite and Kerberos.
package store

import (
	"context"
	"errors"

	"github.com/marmos91/dittofs/pkg/controlplane/models"
)

const DatabaseTypeSQLite = "sqlite"

type SQLiteConfig struct{ Path string }

type Config struct {
	Type   string
	SQLite SQLiteConfig
}

type Store interface {
	Close() error
	CreateAdapter(context.Context, *models.AdapterConfig) (string, error)
	CreateBlockStore(context.Context, *models.BlockStoreConfig) (string, error)
	CreateMetadataStore(context.Context, *models.MetadataStoreConfig) (string, error)
	CreateShare(context.Context, *models.Share) (string, error)
	EnsureAdapterSettings(context.Context) error
	GetNFSAdapterSettings(context.Context, string) (*models.NFSAdapterSettings, error)
	UpdateNFSAdapterSettings(context.Context, *models.NFSAdapterSettings) error
}

// New always fails. It is talosctl's first call, so the other packages only have to compile.
func New(*Config) (Store, error) { return nil, errors.New("the lab's talosctl has no NFS server") }
