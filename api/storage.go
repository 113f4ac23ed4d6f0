package api

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// Storage is a task's storage on the wire.
func Storage(in []spec.Storage) (out []*shoalv1.Storage) {
	for _, s := range in {
		out = append(out, &shoalv1.Storage{Path: s.Path, Kind: s.Kind, Volume: s.Volume})
	}
	return out
}

// ToStorage is the inverse of Storage.
func ToStorage(in []*shoalv1.Storage) (out []spec.Storage) {
	for _, s := range in {
		out = append(out, spec.Storage{Path: s.GetPath(), Kind: s.GetKind(), Volume: s.GetVolume()})
	}
	return out
}
