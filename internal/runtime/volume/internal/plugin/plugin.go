package plugin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Bounds of calls. To create or mount a volume, a plugin may have to ask a cloud for a disk.
const (
	changeTime = 2 * time.Minute
	readTime   = 10 * time.Second
	maxAnswer  = 16 << 20 // bytes
)

// Plugin is a volume plugin.
type Plugin struct {
	Name   string
	Global bool // all nodes share its volumes
	socket string
}

// Volume is a volume as its plugin describes it.
type Volume struct {
	Name      string
	CreatedAt string // RFC 3339, or empty
}

type request struct {
	Name string            `json:",omitempty"`
	ID   string            `json:",omitempty"`
	Opts map[string]string `json:",omitzero"`
}

type answer struct {
	Err          string
	Implements   []string
	Capabilities struct{ Scope string }
	Mountpoint   string
	Volume       *Volume
	Volumes      []Volume
}

func (p *Plugin) silent(err error) error {
	return fmt.Errorf("volume plugin %s doesn't answer at %s: %w: start it", p.Name, p.socket, err)
}

func (p *Plugin) call(ctx context.Context, most time.Duration, method string, in request) (out answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, most)
	defer cancel()
	body, err := json.Marshal(in)
	if err != nil {
		return out, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://plugin/"+method, bytes.NewReader(body))
	if err != nil {
		return out, err
	}
	const kind = "application/vnd.docker.plugins.v1.2+json"
	req.Header.Set("Accept", kind)
	req.Header.Set("Content-Type", kind)
	transport := &http.Transport{DisableKeepAlives: true}
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", p.socket)
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return out, p.silent(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return out, p.silent(err)
	}
	why := ""
	if err := json.Unmarshal(text, &out); out.Err != "" {
		why = out.Err
	} else if resp.StatusCode != http.StatusOK {
		why = cmp.Or(strings.TrimSpace(string(text)), resp.Status)
	} else if err != nil {
		why = "its answer can't be read: " + err.Error()
	}
	if why != "" {
		return out, fmt.Errorf("volume plugin %s: %s: %.500s", p.Name, method, why)
	}
	return out, nil
}

// activate asks a plugin what it is.
func (p *Plugin) activate(ctx context.Context) (volumes, global bool, err error) {
	a, err := p.call(ctx, readTime, "Plugin.Activate", request{})
	if err != nil || !slices.Contains(a.Implements, "VolumeDriver") {
		return false, false, err
	}
	a, _ = p.call(ctx, readTime, "VolumeDriver.Capabilities", request{}) // plugins needn't have this call
	return true, strings.EqualFold(a.Capabilities.Scope, "global"), nil
}

// Create makes a volume, unless the plugin has one of that name. Another node may have made it.
func (p *Plugin) Create(ctx context.Context, name string, opts map[string]string) error {
	if p.Has(ctx, name) {
		return nil
	}
	if opts == nil {
		opts = map[string]string{} // Docker always sends the key, and some plugins need it
	}
	_, err := p.call(ctx, changeTime, "VolumeDriver.Create", request{Name: name, Opts: opts})
	if err != nil && p.Has(ctx, name) {
		return nil
	}
	return err
}

// Has reports whether the plugin says that it has a volume. The protocol can't tell other errors from "not found".
func (p *Plugin) Has(ctx context.Context, name string) bool {
	a, err := p.call(ctx, readTime, "VolumeDriver.Get", request{Name: name})
	return err == nil && a.Volume != nil
}

// List returns the plugin's volumes.
func (p *Plugin) List(ctx context.Context) ([]Volume, error) {
	a, err := p.call(ctx, readTime, "VolumeDriver.List", request{})
	return a.Volumes, err
}

// Remove removes a volume. The plugin decides what becomes of its data.
func (p *Plugin) Remove(ctx context.Context, name string) error {
	_, err := p.call(ctx, changeTime, "VolumeDriver.Remove", request{Name: name})
	return err
}

// Mount returns the directory that has a volume's files, until Unmount is called with the same ID.
func (p *Plugin) Mount(ctx context.Context, name, id string) (string, error) {
	a, err := p.call(ctx, changeTime, "VolumeDriver.Mount", request{Name: name, ID: id})
	return a.Mountpoint, err
}

// Unmount ends a Mount.
func (p *Plugin) Unmount(ctx context.Context, name, id string) error {
	_, err := p.call(ctx, changeTime, "VolumeDriver.Unmount", request{Name: name, ID: id})
	return err
}
