// Package shares is a stand-in; see package store.
package shares

type LocalStoreDefaults struct{ JournalRoot string }
