// Package runtime is a stand-in; see package store.
package runtime

import "context"

type ShareConfig struct {
	Name, MetadataStore, BlockStoreID, DefaultPermission, Squash string
	Enabled, AllowAuthSys, AllowAuthSysSet                       bool
}

type Runtime interface {
	AddShare(context.Context, *ShareConfig) error
	RegisterMetadataStore(string, any) error
	RemoveShare(string) error
	SetLocalStoreDefaults(any)
}

func New(any) Runtime { return nil }
