package runner

import (
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/shoalnet/shoal/agent/internal/disk"
	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/spec"
)

// blobStore keeps the secrets and configs of a node's tasks, so that these restart without a manager. The content of
// an ID never changes. Only configs are written to disk.
type blobStore struct {
	dir   string // empty: nothing is written
	files *disk.Files

	mu   sync.Mutex // guards held and the files
	held map[string]spec.Blob
}

func blobFile(id string) string { return url.PathEscape(id) + ".json" }

// configName names a config's file in messages.
func configName(b spec.Blob) string { return "config " + b.Name + " (" + b.ID + ")" }

// get returns the blobs in the order of their IDs, or false if one is missing.
func (s *blobStore) get(ids []string) ([]spec.Blob, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var out []spec.Blob
	for _, id := range ids {
		b, ok := s.held[id]
		if !ok && s.dir != "" {
			data, err := os.ReadFile(filepath.Join(s.dir, blobFile(id)))
			ok = err == nil && json.Unmarshal(data, &b) == nil && b.ID == id
		}
		if !ok {
			return nil, false
		}
		out = append(out, b)
	}
	return out, true
}

// put keeps blobs. A config that the disk refuses is written again until that succeeds, or prune removes the config.
func (s *blobStore) put(blobs []spec.Blob) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range blobs {
		if _, had := s.held[b.ID]; had {
			continue
		}
		s.held[b.ID] = b
		if b.Kind == spec.KindConfig && s.dir != "" {
			s.files.Write(configName(b), func() error { return s.write(b) })
		}
	}
}

func (s *blobStore) write(b spec.Blob) error {
	data, err := json.Marshal(b)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(s.dir); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(s.dir, blobFile(b.ID)), data)
}

// prune removes all blobs but those whose IDs used returns. It calls used under the lock, so a blob that is put
// meanwhile stays.
func (s *blobStore) prune(used func() []string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	files, _ := os.ReadDir(s.dir) // it exists only after the first config
	if len(files) == 0 && len(s.held) == 0 {
		return nil
	}
	keep := map[string]bool{}
	for _, id := range used() {
		keep[blobFile(id)] = true
	}
	for id, b := range s.held {
		if !keep[blobFile(id)] {
			delete(s.held, id)
			s.files.Abandon(configName(b))
		}
	}
	files, _ = os.ReadDir(s.dir) // a retry may have written one meanwhile
	var errs []error
	for _, f := range files {
		if !keep[f.Name()] {
			errs = append(errs, os.Remove(filepath.Join(s.dir, f.Name())))
		}
	}
	return errors.Join(errs...)
}

// blobIDs returns the IDs of a task's secrets, and then those of its configs.
func blobIDs(t spec.TaskSpec) (ids []string) {
	for _, ref := range slices.Concat(t.Secrets, t.Configs) {
		ids = append(ids, ref.ID)
	}
	return ids
}

// blobsOf returns secrets and configs. It asks the managers only if the node lacks one.
func (m *Tasks) blobsOf(ctx context.Context, ids []string) ([]spec.Blob, error) {
	if blobs, ok := m.blobs.get(ids); ok {
		return blobs, nil
	}
	blobs, err := m.node.Blobs(ctx, ids)
	if err != nil {
		return nil, err
	}
	m.blobs.put(blobs)
	return blobs, nil
}

// pruneBlobs forgets the secrets and configs that no task of this node has.
func (m *Tasks) pruneBlobs() {
	err := m.blobs.prune(func() (ids []string) {
		m.mu.Lock()
		defer m.mu.Unlock()
		for _, r := range m.runners {
			ids = append(ids, blobIDs(r.task.Spec)...)
		}
		return ids
	})
	if err != nil {
		m.log.Warn("can't remove the configs of tasks that are gone", "error", err)
	}
}
