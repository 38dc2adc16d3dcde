// Package badger is a stand-in; see package store.
package badger

import (
	"context"
	"errors"
	"io"
)

func NewInMemoryBadgerMetadataStore(context.Context) (io.Closer, error) {
	return nil, errors.ErrUnsupported
}
