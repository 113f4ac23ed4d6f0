package reader

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/override"
	dockerloader "github.com/docker/cli/cli/compose/loader"
	dockertypes "github.com/docker/cli/cli/compose/types"
)

// dockerKeys are the keys of a service that have an effect in 'docker stack'. Docker's loader reads them.
var dockerKeys = []string{
	"cap_add", "cap_drop", "command", "configs", "deploy", "dns", "dns_search", "entrypoint", "environment",
	"extra_hosts", "healthcheck", "hostname", "image", "init", "isolation", "labels", "logging", "networks", "ports",
	"read_only", "restart", "secrets", "stdin_open", "stop_grace_period", "stop_signal", "sysctls", "tty", "ulimits",
	"user", "volumes", "working_dir",
}

// deployExtras are the keys under deploy that Docker's loader drops.
var deployExtras = [][]string{{"deploy", "x-shoal"}, {"deploy", "resources", "reservations", "devices"}}

// merge returns the model that layers make together. It changes the layers.
func (r *reader) merge(layers []*layer) (map[string]any, error) {
	if r.compose != nil {
		l, err := r.mergedByCompose(layers)
		if err != nil {
			return nil, err
		}
		layers = []*layer{l}
	}
	for i, l := range layers {
		for _, earlier := range layers[:i] {
			if err := r.supersede(l, earlier.model); err != nil {
				return nil, err
			}
		}
	}
	out := map[string]any{}
	byService := map[string][]*layer{}
	for _, l := range layers {
		for key, v := range l.model {
			if !slices.Contains(sections, key) {
				out[key] = v
			} else if key != "services" && len(mapAt(v)) > 0 {
				overlay(madeAt(out, key), mapAt(v))
			}
		}
		for name := range objects(l.model, "services") {
			byService[name] = append(byService[name], l)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byService)) {
		if err := r.ctx.Err(); err != nil {
			return nil, err
		}
		s, err := r.mergeService(name, byService[name])
		if err != nil {
			return nil, err
		}
		madeAt(out, "services")[name] = s
	}
	return out, nil
}

// overlay adds the keys of a later definition to an earlier one. Only mappings keep what the later one leaves out.
func overlay(earlier, later map[string]any) {
	for key, v := range later {
		switch {
		case mapAt(earlier, key) != nil && mapAt(v) != nil:
			overlay(mapAt(earlier, key), mapAt(v))
		case v != nil || earlier[key] == nil:
			earlier[key] = v
		}
	}
}

// mergeService returns a service as the layers that have it define it together.
func (r *reader) mergeService(name string, layers []*layer) (map[string]any, error) {
	var parts []map[string]any
	var profiles []any
	for _, l := range layers {
		s := mapAt(l.model, "services", name)
		parts, profiles = append(parts, s), append(profiles, listOf(s["profiles"])...)
	}
	merged := map[string]any{}
	for i, s := range parts {
		if !r.raw && r.enabled(profiles) {
			if err := r.readFiles(layers[i], name, s); err != nil {
				return nil, err
			}
		}
		for key, v := range s {
			if v != nil {
				mergeKey(merged, v, key)
			}
		}
	}
	if len(parts) > 1 {
		merged = mapAt(unique(map[string]any{"services": map[string]any{name: merged}}), "services", name)
		if on := mapAt(merged, "depends_on"); on != nil && !slices.ContainsFunc(parts, hasConditions) {
			merged["depends_on"] = anyList(slices.Sorted(maps.Keys(on)))
		}
		if merged["environment"] != nil { // a merge turns mappings into lists
			merged["environment"] = pairs(merged["environment"])
		}
	}
	return r.normalService(name, merged)
}

// normalService returns a service in the forms that Docker's loader gives it, with the keys that this loader drops.
func (r *reader) normalService(name string, s map[string]any) (out map[string]any, err error) {
	known, extras := map[string]any{}, map[string]any{}
	for _, key := range slices.Sorted(maps.Keys(s)) {
		switch v := s[key]; {
		case !slices.Contains(dockerKeys, key), r.raw && hasVariable(v): // Docker's loader can't read a variable as a number
			extras[key] = v
		case key == "extra_hosts":
			known[key], err = r.hosts(name, v)
		case key == "dns":
			known[key], err = r.nameServers(name, v)
		default:
			known[key] = v
		}
		if err != nil {
			return nil, err
		}
	}
	paths := slices.Clone(deployExtras)
	for network := range mapAt(known, "networks") {
		for _, key := range []string{"mac_address", "gw_priority", "priority"} {
			paths = append(paths, []string{"networks", network, key})
		}
	}
	for _, path := range paths {
		if v := Get(known, path...); v != nil {
			mergeKey(extras, v, path...)
		}
	}
	if out, err = r.byDocker(name, known); err != nil {
		return nil, r.blame(name, known, err)
	}
	restoreItems(out, known)
	for key, v := range extras {
		mergeKey(out, v, key)
	}
	return out, r.settleCommands(name, known, out)
}

func hasConditions(s map[string]any) bool { return mapAt(s, "depends_on") != nil }

func anyList(texts []string) (out []any) {
	for _, t := range texts {
		out = append(out, t)
	}
	return out
}

// mergeKey merges a value into a service, by the rules of Compose. A value of another type replaces the old one.
func mergeKey(s map[string]any, v any, path ...string) {
	m, key := madeAt(s, path[:len(path)-1]...), path[len(path)-1]
	old := m[key]
	if m[key] = v; old == nil {
		return
	}
	_ = guarded(func() error {
		merged, err := override.ExtendService(map[string]any{key: old}, map[string]any{key: v})
		if err == nil {
			m[key] = merged[key]
		}
		return err
	})
}

// byDocker returns the service that Docker's loader makes of a definition.
func (r *reader) byDocker(name string, written map[string]any) (map[string]any, error) {
	details := dockertypes.ConfigDetails{WorkingDir: r.dir}
	if home, ok := r.vars.shell["HOME"]; ok && !r.raw {
		details.Environment = map[string]string{"HOME": home} // for ~ in binds
	}
	details.ConfigFiles = []dockertypes.ConfigFile{{Config: map[string]any{"services": map[string]any{name: written}}}}
	var config *dockertypes.Config
	err := guarded(func() (err error) {
		config, err = dockerloader.Load(details, func(o *dockerloader.Options) {
			o.SkipInterpolation, o.SkipValidation = true, true
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	v, err := plain(config.Services[0])
	if err != nil {
		return nil, err
	}
	s := mapAt(v)
	for _, path := range [][]string{{"build"}, {"credential_spec"}, {"deploy", "resources"}, {"deploy", "placement"},
		{"deploy"}} { // which JSON has even if they are not set
		if len(mapAt(s, path...)) == 0 {
			delete(mapAt(s, path[:len(path)-1]...), path[len(path)-1])
		}
	}
	for _, u := range objects(s, "ulimits") {
		u["soft"], u["hard"] = cmp.Or(u["soft"], any(0)), cmp.Or(u["hard"], any(0))
	}
	return s, nil
}

// quotedRE finds the key in an error of Docker's loader.
var quotedRE = regexp.MustCompile(`^'([^']*)' ?`)

// blame adds file, line and key to an error of Docker's loader, by loading each key of a service alone.
func (r *reader) blame(name string, s map[string]any, err error) error {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		_, err := r.byDocker(name, map[string]any{key: s[key]})
		if err == nil {
			continue
		}
		text, _, _ := strings.Cut(strings.TrimSpace(strings.TrimPrefix(err.Error(), decodeFailed)), "\n")
		path := []string{key}
		if m := quotedRE.FindStringSubmatch(text); m != nil {
			path, text = keysOf(strings.ToLower(m[1])), text[len(m[0]):]
		}
		place := r.sources.Place(append([]string{"services", name}, path...)...)
		if n, ok := Get(s, path...).(int); ok && n < 0 {
			return fmt.Errorf("%s: service %s: %d %s: use 0 or more", place, name, n, path[len(path)-1])
		}
		if strings.HasPrefix(text, "EOF found") {
			text = "a quote is not closed, or a backslash is at the end: correct it, or write a list of words"
		}
		return fmt.Errorf("%s: service %s: %s: %s", place, name, strings.Join(path, "."), text)
	}
	return fmt.Errorf("%s: service %s: %w", r.sources.Place("services", name), name, err)
}

// portID returns the numbers and the protocol of a port in its long form.
func portID(port any) string {
	return fmt.Sprintf("%v:%v/%s", cmp.Or(Get(port, "published"), any(0)), cmp.Or(Get(port, "target"), any(0)),
		cmp.Or(textAt(port, "protocol"), "tcp"))
}

// itemExtras are the keys in the items of a service's lists that Docker's types have no field for.
var itemExtras = map[string][][]string{
	"ports":   {{"host_ip"}},
	"volumes": {{"tmpfs", "mode"}, {"bind", "create_host_path"}, {"bind", "recursive"}},
}

// restoreItems gives the ports and mounts of a service their itemExtras back. Docker's loader keeps their order.
func restoreItems(s, written map[string]any) {
	for key, paths := range itemExtras {
		items, from := listOf(s[key]), listOf(written[key])
		for i := range min(len(items), len(from)) {
			for _, path := range paths {
				if v := Get(from[i], path...); v != nil {
					madeAt(mapAt(items[i]), path[:len(path)-1]...)[path[len(path)-1]] = v
				}
			}
		}
	}
}
