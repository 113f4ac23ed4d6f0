package certs

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/model/managerfiles"
	"github.com/shoalnet/shoal/spec"
)

// Dir returns the directory for the copy. A manager with autolock must keep no readable keys on its disk, so it
// uses the directory that a reboot clears.
func Dir(dataDir, volatileDir string) string {
	if _, err := os.Stat(managerfiles.Lock(dataDir)); err == nil {
		return below(volatileDir)
	}
	return below(dataDir)
}

// Remove removes the copy, wherever it is.
func Remove(dataDir, volatileDir string) error {
	return errors.Join(os.RemoveAll(below(dataDir)), os.RemoveAll(below(volatileDir)))
}

func below(dir string) string {
	if dir == "" {
		return ""
	}
	return filepath.Join(dir, "route-certificates")
}

// files is the copy on disk. Each host has a file, so that a change writes only that.
type files struct {
	dir   string
	stale map[string]bool // hosts whose files must be written or removed
}

// fileOf returns a host's file name. The host itself may be too long for one.
func fileOf(host string) string { return fmt.Sprintf("%x.json", sha256.Sum256([]byte(host))) }

// load returns the certificates in a directory by host, and removes the files that it can't use.
func (f *files) load(dir string, log *slog.Logger) map[string]spec.Certificate {
	f.dir, f.stale = dir, map[string]bool{}
	hosts := map[string]spec.Certificate{}
	entries, _ := os.ReadDir(dir) // the leader sends what is missing
	for _, e := range entries {
		var c spec.Certificate
		path := filepath.Join(dir, e.Name())
		data, err := os.ReadFile(path)
		if err == nil && json.Unmarshal(data, &c) == nil && len(c.Hosts) == 1 && fileOf(c.Hosts[0]) == e.Name() {
			hosts[c.Hosts[0]] = c
			continue
		}
		log.Warn("removing a damaged copy of a route's certificate", "file", path, "error", os.RemoveAll(path))
	}
	return hosts
}

// save brings the files of the changed hosts up to date, and those that it failed to save before.
func (f *files) save(ctx context.Context, dir string, hosts map[string]spec.Certificate, changed []string) error {
	for _, host := range changed {
		f.stale[host] = true
	}
	if dir != f.dir || len(hosts) == 0 && len(f.stale) > 0 {
		if err := os.RemoveAll(f.dir); err != nil {
			return err
		}
		f.dir, f.stale = dir, map[string]bool{}
		for host := range hosts {
			f.stale[host] = true
		}
	}
	for host := range f.stale {
		if ctx.Err() != nil {
			break // the next agent gets all certificates, and saves those that differ
		}
		if err := f.write(host, hosts[host]); err != nil {
			return err
		}
		delete(f.stale, host)
	}
	return nil
}

// write saves a host's certificate, or removes its file if the certificate is empty.
func (f *files) write(host string, c spec.Certificate) error {
	if f.dir == "" {
		return nil
	}
	path := filepath.Join(f.dir, fileOf(host))
	if len(c.Chain)+len(c.Logins) == 0 {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	data, err := json.Marshal(c)
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(f.dir); err != nil {
		return err
	}
	return durable.WriteFile(path, data)
}

// RemoveUnused removes the copy from the place that Dir doesn't name. The next answer of the leader is saved in the other.
func RemoveUnused(dataDir, volatileDir string) error {
	if Dir(dataDir, volatileDir) == below(dataDir) {
		return os.RemoveAll(below(volatileDir))
	}
	return os.RemoveAll(below(dataDir))
}
