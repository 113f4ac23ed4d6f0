// Package plugin finds volume plugins, and calls them by Docker's protocol: JSON over HTTP, on a unix socket.
package plugin

import (
	"context"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// probeTime is how long a plugin may take to say what it is.
const probeTime = 2 * time.Second

// Finder finds plugins where Docker does: NAME.sock, NAME/NAME.sock, or a file NAME.spec with the socket's URL. Its
// zero value is ready for use.
type Finder struct {
	mu    sync.Mutex
	known map[string]probed // by socket
}

// probed is what a plugin has said of itself, while its socket was this file.
type probed struct {
	file            os.FileInfo
	volumes, global bool
}

// sockets returns the paths of the plugins' sockets by name. Earlier directories go first.
func sockets(dirs []string) map[string]string {
	out := map[string]string{}
	for _, dir := range slices.Backward(dirs) {
		entries, _ := os.ReadDir(dir) // most don't exist
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if name, ok := strings.CutSuffix(e.Name(), ".sock"); ok {
				out[name] = path
			} else if name, ok := strings.CutSuffix(e.Name(), ".spec"); ok && e.Type().IsRegular() {
				text, _ := os.ReadFile(path)
				url := strings.TrimSpace(textfile.Decode(text))
				if socket, ok := strings.CutPrefix(url, "unix://"); ok {
					out[name] = socket
				}
			} else if inner := filepath.Join(path, e.Name()+".sock"); e.IsDir() && exists(inner) {
				out[e.Name()] = inner
			}
		}
	}
	return out
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// Find returns the volume plugin of a name.
func (f *Finder) Find(ctx context.Context, dirs []string, name string) (*Plugin, error) {
	socket, ok := sockets(dirs)[name]
	if !ok {
		return nil, fmt.Errorf("volume plugin %s is not on this node: start it so that it listens on %s.sock in %s; "+
			"Docker's managed plugins can't be installed", name, name, strings.Join(dirs, " or "))
	}
	p, err := f.probe(ctx, name, socket)
	if err == nil && p == nil {
		err = fmt.Errorf("plugin %s is no volume plugin", name)
	}
	return p, err
}

// All returns the volume plugins that answer, by name.
func (f *Finder) All(ctx context.Context, dirs []string) (out []*Plugin) {
	all := sockets(dirs)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if p, _ := f.probe(ctx, name, all[name]); p != nil {
			out = append(out, p)
		}
	}
	return out
}

// probe returns the plugin at a socket, or nil if it has no volumes. A plugin is activated once for each socket that
// it makes.
func (f *Finder) probe(ctx context.Context, name, socket string) (*Plugin, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	p := &Plugin{Name: name, socket: socket}
	file, err := os.Stat(socket)
	if err != nil {
		return nil, p.silent(err)
	}
	f.mu.Lock()
	was := f.known[socket]
	f.mu.Unlock()
	if was.file == nil || !os.SameFile(was.file, file) || !was.file.ModTime().Equal(file.ModTime()) {
		was = probed{file: file}
		if was.volumes, was.global, err = p.activate(ctx); err != nil {
			return nil, err
		}
		f.mu.Lock()
		if f.known == nil {
			f.known = map[string]probed{}
		}
		f.known[socket] = was
		f.mu.Unlock()
	} else if was.volumes {
		conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
		if err != nil {
			return nil, p.silent(err)
		}
		_ = conn.Close()
	}
	if p.Global = was.global; !was.volumes {
		p = nil
	}
	return p, nil
}
