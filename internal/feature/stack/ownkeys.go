package stack

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// Both loaders accept any key that begins with x-, and any label. This file finds those that are meant for Shoal and
// would be ignored.

// home is the place of one of Shoal's x- keys.
type home struct{ key, above, where string }

const besideImage = "directly under a service, beside image"

var homes = []home{
	{allowFromKey, "services.*", besideImage},
	{allowToKey, "services.*", besideImage},
	{routesKey, "services.*", besideImage},
	{shoalKey, "services.*.deploy", "under a service's deploy"},
}

// userKeys are the mappings whose keys the user chooses, by their own keys.
var userKeys = []string{
	"annotations", "args", "aux_addresses", "configs", "depends_on", "driver_opts", "environment", "extra_hosts", "labels",
	"networks", "options", "secrets", "services", "sysctls", "volumes",
}

// policyOption is the option of a network that sets its policy.
const policyOption = "policy"

// checkOwnKeys fails for each key that is meant for Shoal and has no effect. It warns of keys that may be meant for it.
func (f *File) checkOwnKeys() error {
	var errs []error
	said := map[string]bool{} // an anchor brings one line into many services
	f.sources.Walk(func(k reader.Key) {
		advice, sure := adviceFor(k)
		if advice == "" {
			return
		}
		text := fmt.Sprintf("%s: %s has no effect: %s", k.Place, k.Name, advice)
		switch {
		case said[text]:
		case sure:
			errs = append(errs, errors.New(text))
		default:
			f.warn("%s", text)
		}
		said[text] = true
	})
	return errors.Join(errs...)
}

// adviceFor returns how to correct a key, or "". sure is false if the key can also be another program's.
func adviceFor(k reader.Key) (advice string, sure bool) {
	for _, option := range []string{policyOption, spec.OptEncrypted} {
		if k.In("networks.*.driver_opts") && k.Name != option && ownnames.Near(strings.TrimPrefix(k.Name, "x-"), option) {
			return "write " + option, true
		}
	}
	name, extension := strings.CutPrefix(k.Name, "x-")
	if !extension || k.In("services") || k.In("") && k.HasAnchor() { // a key at the top can hold an anchor for other places
		return "", false
	}
	if advice, own := adviceForVolume(k.Name, name); own && k.In("volumes.*") {
		return advice, true
	}
	if i := slices.IndexFunc(homes, func(h home) bool { return h.key == k.Name }); i >= 0 {
		return homes[i].advice(k), true
	}
	if n := len(k.Above); n > 0 && slices.Contains(userKeys, k.Above[n-1]) && !k.In("services.*") {
		return "", false
	}
	return adviceForName(k, name)
}

// adviceForVolume returns how to correct an x- key of a volume, if that is meant for its settings. name is without the x-.
func adviceForVolume(key, name string) (advice string, own bool) {
	if key == shoalKey {
		return "", true
	}
	meant := strings.Fields("standby failover shoalstandby shoalfailover shoalbackup")
	own = ownnames.Near(name, "shoal") || slices.Contains(meant, ownnames.Bare(name))
	return "write " + shoalKey + ", with the keys standby, failover and backup under it", own
}

// advice returns how to correct a key that is spelled correctly, or "".
func (h home) advice(k reader.Key) string {
	switch {
	case !k.In(h.above):
		return "move it " + h.where
	case k.Empty && (h.key == allowFromKey || h.key == allowToKey):
		return "it has no rule: write [none] to allow nobody, or remove the key to follow the network's policy"
	}
	return ""
}

// adviceForName returns which of Shoal's keys an x- key stands for. name is without the x-.
func adviceForName(k reader.Key, name string) (advice string, sure bool) {
	rest, prefixed := strings.CutPrefix(ownnames.Bare(name), "shoal") // as in x-shoal-egress
	for _, h := range homes {
		if own := strings.TrimPrefix(h.key, "x-"); ownnames.Near(name, own) || prefixed && ownnames.Near(rest, own) {
			return fmt.Sprintf("write %s, %s", h.key, h.where), true
		}
	}
	inService := k.In("services.*") || k.In("services.*.deploy")
	for _, option := range ownnames.Options {
		if rest == ownnames.Bare(option) && (prefixed || inService) {
			return fmt.Sprintf("Shoal reads %s under %s", option, shoalPath), prefixed || strings.Contains(option, "-")
		}
	}
	switch {
	case slices.Contains([]string{"allow", "allowed", "allowedto", "denyfrom", "denyto"}, rest) && (prefixed || inService):
		return fmt.Sprintf("list the peers in %s or %s, %s", allowFromKey, allowToKey, besideImage), true
	case strings.HasPrefix(rest, scheduleKey) && inService:
		return fmt.Sprintf("Shoal reads %s under %s", scheduleKey, shoalPath), true
	case rest == policyOption && (prefixed || k.In("networks.*")):
		return "write 'driver_opts: {policy: deny}' in the network", true
	case prefixed:
		return fmt.Sprintf("Shoal's keys are %s, %s, %s and %s", allowFromKey, allowToKey, routesKey, shoalPath), false
	}
	return "", false
}

// checkOwnLabels fails for each label that is meant for Shoal and has no effect, and warns of unknown ones.
func (f *File) checkOwnLabels() error {
	var errs []error
	check := func(labels map[string]string, on ownnames.Holder, path ...string) {
		for _, name := range slices.Sorted(maps.Keys(labels)) {
			switch warning, err := ownnames.Label(name, on); {
			case err != nil:
				errs = append(errs, fmt.Errorf("%s: %w", f.sources.Place(append(path, name)...), err))
			case warning != "":
				f.warn("%s: %s", f.sources.Place(append(path, name)...), warning)
			}
		}
	}
	f.warnOfCronjobs()
	p := f.Project
	for _, name := range p.ServiceNames() {
		s := p.Services[name]
		check(s.Labels, ownnames.Task, "services", name, "labels")
		check(s.Annotations, ownnames.Other, "services", name, "annotations")
		if s.Deploy != nil {
			check(s.Deploy.Labels, ownnames.DockerService, "services", name, "deploy", "labels")
		}
	}
	for _, name := range p.NetworkNames() {
		check(p.Networks[name].Labels, ownnames.Other, "networks", name, "labels")
	}
	for _, name := range p.VolumeNames() {
		check(p.Volumes[name].Labels, ownnames.Other, "volumes", name, "labels")
	}
	for _, name := range p.SecretNames() {
		check(p.Secrets[name].Labels, ownnames.Other, "secrets", name, "labels")
	}
	for _, name := range p.ConfigNames() {
		check(p.Configs[name].Labels, ownnames.Other, "configs", name, "labels")
	}
	return errors.Join(errs...)
}
