package reader

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	dockerloader "github.com/docker/cli/cli/compose/loader"
	"github.com/docker/go-connections/nat"
)

// longForms rewrites the ports, mounts and paths of a layer in their long forms, by Docker's rules. After that a
// service means the same in whichever file includes or extends it. Relative paths start at dir.
func (r *reader) longForms(l *layer, dir string) error {
	for name, s := range objects(l.model, "services") {
		for _, f := range []struct {
			key  string
			long func(item any) ([]any, error)
		}{
			{"ports", longPorts},
			{"volumes", func(item any) ([]any, error) { return r.longMount(item, dir) }},
			{"env_file", func(item any) ([]any, error) { return r.longEnvFile(item, dir), nil }},
			{"label_file", func(item any) ([]any, error) { return []any{r.abs(dir, fmt.Sprint(item))}, nil }},
		} {
			if s[f.key] == nil {
				continue
			}
			list := []any{}
			for _, item := range listOf(s[f.key]) {
				if r.raw && hasVariable(item) {
					list = append(list, item)
					continue
				}
				long, err := f.long(item)
				if err != nil {
					return fmt.Errorf("%s: service %s: %w", l.place("services", name, f.key, fmt.Sprint(item)), name, err)
				}
				list = append(list, long...)
			}
			s[f.key] = list
		}
		r.longBuild(s, dir)
	}
	for _, section := range sections[1:] {
		for name, o := range objects(l.model, section) {
			if err := r.longObject(o, dir); err != nil {
				return fmt.Errorf("%s: %w", l.place(section, name, "external"), err)
			}
		}
	}
	return nil
}

// abs returns a path as an absolute one.
func (r *reader) abs(dir, path string) string {
	if home, ok := r.vars.shell["HOME"]; ok && strings.HasPrefix(path, "~") {
		path = home + path[1:]
	}
	// A path of a node is absolute on Windows, too.
	if filepath.IsAbs(path) || strings.HasPrefix(path, "/") || r.raw && hasVariable(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// longPorts returns the ports of an item like 8000-8010:80.
func longPorts(item any) ([]any, error) {
	if _, ok := item.(map[string]any); ok {
		return []any{item}, nil
	}
	text := fmt.Sprint(item)
	mappings, err := nat.ParsePortSpec(text)
	if err != nil {
		return nil, fmt.Errorf("port %q: %w: write it like 8080:80 or 8080:80/udp", text, err)
	}
	// The order is that of Docker's loader, which takes quadratic time for a range.
	slices.SortStableFunc(mappings, func(a, b nat.PortMapping) int { return cmp.Compare(a.Port, b.Port) })
	var out []any
	for _, m := range mappings {
		first, last, err := nat.ParsePortRangeToInt(m.Binding.HostPort)
		if err != nil {
			return nil, fmt.Errorf("port %q: %w", text, err)
		}
		for published := first; published <= last; published++ {
			port := map[string]any{"mode": "ingress", "target": m.Port.Int(), "protocol": m.Port.Proto()}
			if published != 0 {
				port["published"] = published
			}
			if m.Binding.HostIP != "" {
				port["host_ip"] = m.Binding.HostIP
			}
			out = append(out, port)
		}
	}
	return out, nil
}

// longMount returns the mount of an item like ./site:/site:ro.
func (r *reader) longMount(item any, dir string) ([]any, error) {
	if text, ok := item.(string); ok {
		v, err := dockerloader.ParseVolume(text)
		if err != nil {
			return nil, fmt.Errorf("volume: %w: write it like data:/data or ./site:/site:ro", err)
		}
		if err := checkMountOptions(text, v.Target); err != nil {
			return nil, err
		}
		if item, err = plain(v); err != nil {
			return nil, err
		}
		if r.compose != nil && v.Type == "bind" {
			madeAt(mapAt(item), "bind")["create_host_path"] = true
		}
	}
	// Compose leaves its default out, also where that is all of the mapping.
	bind := mapAt(item, "bind")
	unsaid := bind != nil && bind["create_host_path"] == nil
	if unsaid && (r.compose != nil || len(bind) == 0) {
		bind["create_host_path"] = true
	}
	source := textAt(item, "source")
	if textAt(item, "type") == "bind" && r.abs(dir, source) == filepath.Join(dir, source) {
		r.relative[filepath.Join(dir, source)] = true
	}
	switch {
	case textAt(item, "type") != "bind":
	case source == "":
		return nil, fmt.Errorf("the bind at %s has no source: name a path", textAt(item, "target"))
	case dir != r.dir: // Docker's loader resolves the others
		mapAt(item)["source"] = r.abs(dir, source)
	}
	return []any{item}, nil
}

// mountOptions are the options of a mount's short form that have an effect, or that need none on these nodes.
var mountOptions = []string{
	"", "ro", "rw", "nocopy", "z", "Z", "cached", "consistent", "delegated",
	"private", "rprivate", "shared", "rshared", "slave", "rslave",
}

// checkMountOptions fails for an option that Docker's loader would drop, like readonly or noexec.
func checkMountOptions(text, target string) error {
	at := strings.LastIndex(text, ":")
	if at < 0 || !strings.HasSuffix(text[:at], ":"+target) {
		return nil
	}
	for option := range strings.SplitSeq(text[at+1:], ",") {
		if !slices.Contains(mountOptions, option) {
			return fmt.Errorf("the mount at %s has the unknown option %q: write ro, rw or nocopy, or remove it", target, option)
		}
	}
	return nil
}

// longEnvFile returns an item of env_file as a mapping.
func (r *reader) longEnvFile(item any, dir string) []any {
	m := mapAt(item)
	if m == nil {
		m = map[string]any{"path": item}
	}
	m["path"] = r.abs(dir, textAt(m, "path"))
	return []any{m}
}

// longObject rewrites a network, volume, secret or config.
func (r *reader) longObject(o map[string]any, dir string) error {
	if old := mapAt(o, "external"); old != nil {
		o["external"] = true
		if name := textAt(old, "name"); name != "" {
			if own := textAt(o, "name"); own != "" && own != name {
				return fmt.Errorf("external.name %s and name %s conflict: use only name", name, own)
			}
			o["name"] = name
		}
	}
	if file := textAt(o, "file"); file != "" {
		o["file"] = r.abs(dir, file)
	}
	if o["labels"] != nil {
		o["labels"] = pairs(o["labels"])
	}
	opts := mapAt(o, "driver_opts")
	if device := textAt(opts, "device"); o["driver"] == "local" && opts["o"] == "bind" && device != "" {
		opts["device"] = r.abs(dir, device)
	}
	return nil
}

// hosts returns the extra_hosts of a service as a list of NAME:ADDRESS. Without its entry, a name would lead elsewhere.
func (r *reader) hosts(name string, v any) (out []any, _ error) {
	var all []string
	if m := mapAt(v); m != nil {
		for _, host := range slices.Sorted(maps.Keys(m)) {
			for _, addr := range listOf(m[host]) {
				all = append(all, fmt.Sprintf("%s:%v", host, addr))
			}
		}
		slices.Sort(all)
	} else {
		for _, item := range listOf(v) {
			all = append(all, strings.Replace(fmt.Sprint(item), "=", ":", 1))
		}
	}
	for _, entry := range all {
		host, addr, paired := strings.Cut(entry, ":")
		if !paired { // it names no address that could be missed
			r.warn("%s: service %s: extra_hosts %q is ignored: write NAME:ADDRESS",
				r.sources.Place("services", name, "extra_hosts", entry), name, entry)
			continue
		}
		_, err := netip.ParseAddr(strings.Trim(addr, "[]"))
		if host == "" || err != nil && addr != "host-gateway" {
			return nil, fmt.Errorf("%s: service %s: extra_hosts %q has no name or no IP address: write NAME:ADDRESS",
				r.sources.Place("services", name, "extra_hosts", host), name, entry)
		}
		out = append(out, entry)
	}
	return out, nil
}

// nameServers returns the addresses in a service's dns. As in Compose, an empty entry names no server.
func (r *reader) nameServers(name string, v any) (out []any, _ error) {
	for _, item := range listOf(v) {
		if item == "" {
			continue
		}
		if _, err := netip.ParseAddr(textAt(item)); err != nil {
			return nil, fmt.Errorf("%s: service %s: dns %q is no IP address, so queries would go to the node's resolvers: "+
				"write the server's address", r.sources.Place("services", name, "dns", textAt(item)), name, item)
		}
		out = append(out, item)
	}
	return out, nil
}
