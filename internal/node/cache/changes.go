package cache

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/checksum"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// A node with many services doesn't write them all for each change. assignment-changes.json then has the newest
// assignment with only those services that differ from assignment.json. An agent that stops writes assignment.json
// whole, so an older version finds everything there.

// maxChanges is how many services assignment-changes.json has at most. A node with no more services has no such file.
const maxChanges = 200

// changes are the fields that only assignment-changes.json has.
type changes struct {
	Base string   `json:"base,omitempty"` // checksum of the assignment.json that it continues
	Gone []string `json:"gone,omitempty"` // IDs of services
}

// base is what assignment.json has.
type base struct {
	sum      string
	self     identity.Identity
	trust    *assignment.Trust
	services *spec.Catalog
}

// ChangesPath returns the path of assignment-changes.json.
func ChangesPath(dataDir string) string { return filepath.Join(dataDir, "assignment-changes.json") }

func baseOf(file []byte, a *assignment.Assignment, self identity.Identity) *base {
	return &base{checksum.Compact.Of(file), self, a.Trust, a.AllServices()}
}

// since returns how an assignment differs from the base, or false if assignment.json is to be written instead.
func (b *base) since(a *assignment.Assignment, self identity.Identity) (put []*spec.Service, c changes, ok bool) {
	services := a.AllServices()
	// assignment.json is the spare copy of the identity, and must not keep keys that were replaced.
	if b == nil || len(services.All()) <= maxChanges || !reflect.DeepEqual(self, b.self) || !reflect.DeepEqual(a.Trust, b.trust) {
		return nil, c, false
	}
	c.Base = b.sum
	for was, is := range services.Since(b.services) {
		if is != nil {
			put = append(put, is)
		} else {
			c.Gone = append(c.Gone, was.ID)
		}
		if len(put)+len(c.Gone) > maxChanges {
			return nil, c, false
		}
	}
	return put, c, true
}

// withChanges returns the assignment of assignment.json, continued by the file of changes if that belongs to it.
func withChanges(whole *cachedAssignment, path string, self identity.Identity) (*assignment.Assignment, error) {
	newest, services := whole, spec.NewCatalog(whole.Services)
	if b, err := os.ReadFile(path); !errors.Is(err, os.ErrNotExist) {
		var later *cachedAssignment
		if err == nil {
			later, err = decodeAssignment(b, self.Cluster.ID, self.NodeID)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Base(path), err)
		}
		if whole.Sum != nil && later.Base == *whole.Sum {
			newest, services = later, services.Edit(later.AllServices().All(), later.Gone)
		}
	}
	a := newest.Assignment
	a.Services, a.Catalog = nil, services
	return &a, nil
}
