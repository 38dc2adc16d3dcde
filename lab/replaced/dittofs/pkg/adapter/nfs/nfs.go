// Package nfs is a stand-in; see package store.
package nfs

import (
	"context"
	"errors"
)

type NFSConfig struct {
	Enabled              bool
	Port, MaxConnections int
	BindAddress          string
}

type Adapter struct{ Config NFSConfig }

func New(config NFSConfig) *Adapter { return &Adapter{Config: config} }

func (*Adapter) SetRuntime(any) {}

func (*Adapter) Serve(context.Context) error { return errors.ErrUnsupported }
