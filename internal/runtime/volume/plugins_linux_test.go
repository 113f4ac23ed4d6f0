package volume

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// strictPlugin serves a plugin "strict" in dir, which needs the key Opts, and has its one volume at files.
func strictPlugin(t *testing.T, dir, files string) {
	t.Helper()
	var made atomic.Bool
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct{ Opts map[string]string }
		out := map[string]any{"Implements": []string{"VolumeDriver"}, "Mountpoint": files}
		if err := json.NewDecoder(r.Body).Decode(&in); r.URL.Path == "/VolumeDriver.Create" {
			if made.Store(err == nil && in.Opts != nil); !made.Load() {
				out["Err"] = "Opts is missing"
			}
		}
		if made.Load() {
			out["Volume"] = map[string]string{"Name": "data"}
		}
		if err := json.NewEncoder(w).Encode(out); err != nil {
			t.Error(err)
		}
	}))
	l, err := new(net.ListenConfig).Listen(t.Context(), "unix", filepath.Join(dir, "strict.sock"))
	if err = errors.Join(err, server.Listener.Close()); err != nil {
		t.Fatal(err)
	}
	server.Listener = l
	server.Start()
	t.Cleanup(server.Close)
}

// TestPluginWithMountsBelow: a volume has the file systems below its plugin's directory, and its end leaves them
// mounted for the plugin.
func TestPluginWithMountsBelow(t *testing.T) {
	needtest.Root(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir := t.TempDir()
	must(unix.Mount("tmpfs", dir, "tmpfs", 0, ""))
	t.Cleanup(func() { _ = detach(dir) })
	must(unix.Mount("", dir, "", unix.MS_SHARED, "")) // as systemd mounts everything
	files := filepath.Join(dir, "files")
	mountBelow := func(name string) {
		t.Helper()
		must(os.MkdirAll(filepath.Join(files, name), 0o755))
		must(unix.Mount("tmpfs", filepath.Join(files, name), "tmpfs", 0, ""))
		must(os.WriteFile(filepath.Join(files, name, "file"), nil, 0o600))
	}
	mountBelow("early")
	strictPlugin(t, dir, files)

	s := &Store{Dir: filepath.Join(dir, "volumes"), PluginDirs: []string{dir}}
	v, release, err := s.Use(t.Context(), Volume{Name: "data", Plugin: "strict"}, nil)
	must(err)
	mountBelow("late")
	hasFiles := func(dir string) {
		t.Helper()
		if found, _ := filepath.Glob(dir + "/*/file"); len(found) != 2 {
			t.Errorf("%s has only %v", dir, found)
		}
	}
	hasFiles(v.Path)
	release()
	must(s.RemoveUnused(t.Context(), "data", func(context.Context) ([]string, error) { return nil, nil }))
	hasFiles(files)
}
