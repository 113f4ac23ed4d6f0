package stack

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

// ownKey is a key of a service that Docker's API has no field for, or that 'docker stack' ignores.
type ownKey struct {
	key string
	set func(in ownSource, out *spec.ServiceSpec) error
}

// ownSource is a service of a file, with what its own keys refer to.
type ownSource struct {
	types.ServiceConfig
	file  *File
	stack string
	addrs map[swarm.PortConfig]netip.Addr // of ports that are open on one address only

	settings *containerSettings
}

// set gives a spec the values of all own keys, and the addresses of its ports.
func (in ownSource) set(out *spec.ServiceSpec) error {
	for _, k := range ownKeys {
		if err := k.set(in, out); err != nil {
			return err
		}
	}
	in.settings.set(out)
	setLinks(in, out)
	for i := range out.Ports {
		p := &out.Ports[i]
		p.Addr = netip.Addr{}
		for c, a := range in.addrs {
			if p.Floating == "" && uint16(c.PublishedPort) == p.Published && uint16(c.TargetPort) == p.Target &&
				cmp.Or(string(c.Protocol), spec.TCP) == p.Protocol {
				p.Addr = a
			}
		}
	}
	return nil
}

func setDevices(in ownSource, out *spec.ServiceSpec) error {
	out.Task.Devices = nil
	for _, d := range in.Devices {
		out.Task.Devices = append(out.Task.Devices, deviceText(d))
	}
	return nil
}

// deviceText returns a device in the form of --device.
func deviceText(d types.DeviceMapping) string {
	switch {
	case d.Permissions != "":
		return d.Source + ":" + cmp.Or(d.Target, d.Source) + ":" + d.Permissions
	case d.Target != "":
		return d.Source + ":" + d.Target
	}
	return d.Source
}

func addTmpfs(in ownSource, out *spec.ServiceSpec) error {
	for _, t := range in.Tmpfs {
		m, err := spec.ParseTmpfs(t)
		if err != nil {
			return wrongItem("tmpfs", t, "%w", err)
		}
		out.Task.Mounts = append(slices.Clip(out.Task.Mounts), m)
	}
	return nil
}

func setPull(in ownSource, out *spec.ServiceSpec) error {
	switch in.PullPolicy {
	case "", types.PullPolicyMissing, types.PullPolicyIfNotPresent, types.PullPolicyBuild:
		out.Task.Pull = ""
	case types.PullPolicyAlways:
		out.Task.Pull = spec.PullAlways
	case types.PullPolicyNever:
		out.Task.Pull = spec.PullNever
	default:
		return wrong("pull_policy", "%q is not supported: use always, missing or never", in.PullPolicy)
	}
	return nil
}

// shoalKey is the key under deploy that has options of services that Docker lacks. 'docker stack'
// rejects it.
const (
	shoalKey  = "x-shoal"
	shoalPath = "deploy." + shoalKey
)

// shoalOption is a key under shoalKey.
type shoalOption struct {
	name string
	set  func(value any) error // nil resets the field
}

// listOption returns an option that takes a list of words, or one word.
func listOption[T any](name string, field *T, parse func([]string) (T, error)) shoalOption {
	return shoalOption{name, func(value any) (err error) {
		var words []string
		switch v := value.(type) {
		case nil:
			*field = *new(T)
			return nil
		case []any:
			for _, w := range v {
				words = append(words, fmt.Sprint(w))
			}
		default:
			words = []string{fmt.Sprint(v)}
		}
		*field, err = parse(words)
		return err
	}}
}

// wordOption returns an option that takes one word.
func wordOption[T any](name string, field *T, parse func(string) (T, error)) shoalOption {
	return listOption(name, field, func(words []string) (none T, _ error) {
		if len(words) != 1 {
			return none, errors.New("use one value")
		}
		return parse(words[0])
	})
}

func setShoalOptions(in ownSource, out *spec.ServiceSpec) error {
	err := setOptions(in, out, &spec.CanaryRequest{})
	if in.file.compose && !out.Job() { // Compose keeps volumes without names, too
		out.OnMissingVolume = cmp.Or(out.OnMissingVolume, spec.MissingVolumeWait)
	}
	return err
}

// setOptions reads all keys under shoalKey.
func setOptions(in ownSource, out *spec.ServiceSpec, canary *spec.CanaryRequest) error {
	var given map[string]any
	if d := in.Deploy; d != nil && d.Extensions[shoalKey] != nil {
		var ok bool
		if given, ok = d.Extensions[shoalKey].(map[string]any); !ok {
			return wrong(shoalPath, "use a mapping, like lb: hash")
		}
	}
	var names []string
	for _, o := range slices.Concat(canaryOptions(canary), shoalOptions(out), scheduleOptions(out)) {
		if err := o.set(given[o.name]); err != nil {
			return wrong(shoalPath+"."+o.name, "%w", err)
		}
		names = append(names, o.name)
	}
	for _, k := range slices.Sorted(maps.Keys(given)) {
		if last := len(names) - 1; given[k] != nil && !slices.Contains(names, k) {
			return wrong(shoalPath+"."+k, "unknown key %s: use %s or %s", k, strings.Join(names[:last], ", "), names[last])
		}
	}
	return nil
}
