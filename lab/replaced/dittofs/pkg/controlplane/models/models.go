// Package models is a stand-in; see package store.
package models

const SquashNone = "none"

type AdapterConfig struct {
	Type    string
	Enabled bool
	Port    int
}

type BlockStoreConfig struct{ Name, Type string }

type MetadataStoreConfig struct{ Name, Type string }

type NFSAdapterSettings struct{ DelegationsEnabled bool }

type Share struct {
	Name, MetadataStoreID, BlockStoreID, DefaultPermission string
	Enabled                                                bool
}
