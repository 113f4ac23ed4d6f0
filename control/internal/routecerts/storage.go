package routecerts

import (
	"context"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/caddyserver/certmagic"

	"github.com/shoalnet/shoal/control/state"
)

// storage is certmagic's storage in Raft, for the ACME accounts.
type storage struct {
	k *Keeper
	// held has an element while an account is being registered. Only the leader registers, so the lock is local.
	held chan struct{}
}

func (s storage) files() (files map[string][]byte) {
	s.k.cfg.Read(func(st *state.State) { files = st.ACMEFiles() })
	return files
}

// Lock implements certmagic.Storage.
func (s storage) Lock(ctx context.Context, _ string) error {
	select {
	case s.held <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Unlock implements certmagic.Storage.
func (s storage) Unlock(context.Context, string) error {
	select {
	case <-s.held:
	default:
	}
	return nil
}

// Store implements certmagic.Storage.
func (s storage) Store(ctx context.Context, key string, value []byte) error {
	return s.k.propose(ctx, state.ChangeCertificates{File: &state.ACMEFile{Key: key, Value: value}})
}

// Delete implements certmagic.Storage, for single files.
func (s storage) Delete(ctx context.Context, key string) error { return s.Store(ctx, key, nil) }

// Load implements certmagic.Storage.
func (s storage) Load(_ context.Context, key string) ([]byte, error) {
	if value, ok := s.files()[key]; ok {
		return value, nil
	}
	return nil, fs.ErrNotExist
}

// Exists implements certmagic.Storage.
func (s storage) Exists(ctx context.Context, key string) bool {
	_, err := s.Stat(ctx, key)
	return err == nil
}

// List implements certmagic.Storage.
func (s storage) List(_ context.Context, dir string, recursive bool) ([]string, error) {
	var keys []string
	for key := range s.files() {
		if rest, ok := strings.CutPrefix(key, dir+"/"); ok {
			if !recursive {
				rest, _, _ = strings.Cut(rest, "/")
			}
			keys = append(keys, path.Join(dir, rest))
		}
	}
	if len(keys) == 0 {
		return nil, fs.ErrNotExist
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}

// Stat implements certmagic.Storage, without times.
func (s storage) Stat(ctx context.Context, key string) (certmagic.KeyInfo, error) {
	if value, err := s.Load(ctx, key); err == nil {
		return certmagic.KeyInfo{Key: key, Size: int64(len(value)), IsTerminal: true}, nil
	}
	_, err := s.List(ctx, key, false)
	return certmagic.KeyInfo{Key: key}, err
}
