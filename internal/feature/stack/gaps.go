package stack

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/base/conceal"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
	"github.com/shoalnet/shoal/spec"
)

// A variable that isn't set is empty. This file refuses that where it would cost a password, data or a running value.

// guardKeys are the keys of a service in which an empty variable selects other data, or drops a guard.
var guardKeys = []string{"volumes", "network_mode", "security_opt", "cap_drop", routesKey, allowFromKey, allowToKey}

// checkGaps fails for each variable that isn't set, and that no deploy should be without.
func (f *File) checkGaps() error {
	var errs []error
	said := map[string]bool{}
	for _, g := range f.read.Gaps {
		if g.Defaulted || said[g.Variable] {
			continue
		}
		if harm := f.harmOf(g); harm != "" {
			said[g.Variable] = true
			errs = append(errs, fmt.Errorf("%s: $%s is not set, so %s: set it in the shell or in .env, or write ${%[2]s:-} to allow "+
				"an empty value, or $$ for a dollar sign", g.Place, g.Variable, harm))
		}
	}
	return errors.Join(errs...)
}

// harmOf says what an empty variable does to any deploy, or returns "".
func (f *File) harmOf(g reader.Gap) string {
	const noPassword = "a password would be empty or incomplete"
	if g.Path == nil {
		name, _, hasValue := strings.Cut(g.Text, "=")
		if hasValue && f.entries[g.Text] && guards(name, g.Variable) {
			return noPassword
		}
		return ""
	}
	if len(g.Path) < 3 || !f.deploys(g.Path[0], g.Path[1]) {
		return ""
	}
	section, key := g.Path[0], g.Path[2]
	switch {
	case ignored[key] != "", isOthers(key):
	case section == "secrets" && key != "labels", guards(g.Variable, labelOf(g)):
		return noPassword
	case key == "volumes" && f.prefixesVolume(g):
	case section == "volumes" && key != "labels", section == "services" && key == "volumes":
		return "the data would be in another place"
	case section == "services" && slices.Contains(guardKeys, key):
		return key + " would mean something else"
	case section == "services" && key == "ports" && losesAddress(g):
		return "the port would be open on all addresses"
	}
	return ""
}

// isOthers reports whether a key is meant for another program.
func isOthers(key string) bool {
	return strings.HasPrefix(key, "x-") && key != "x-content" && !slices.Contains(guardKeys, key)
}

func isSecret(names ...string) bool { return slices.ContainsFunc(names, conceal.IsSecret) }

// guards reports whether a variable is a secret whose lack may open something. Many files have an optional login at a
// mail server, without which they only send no mail.
func guards(names ...string) bool {
	ofMail := func(name string) bool { return strings.Contains(strings.ToUpper(name), "SMTP") }
	return isSecret(names...) && !slices.ContainsFunc(names, ofMail)
}

// labelOf returns the name of the label that has a gap, or "".
func labelOf(g reader.Gap) string {
	switch n := len(g.Path); {
	case g.Path[n-2] != "labels":
		return ""
	case g.Path[n-1] == "*":
		return variableName(g.Text)
	default:
		return g.Path[n-1]
	}
}

// prefixesVolume reports whether a mount names a volume of the files without its variable, as in ${DIR}data:/data. Such
// a variable is an option.
func (f *File) prefixesVolume(g reader.Gap) bool {
	source, _, _ := strings.Cut(g.Text, ":")
	_, defined := f.Project.Volumes[source]
	return g.Leading && defined
}

// losesAddress reports whether a gap in a port is where its address belongs.
func losesAddress(g reader.Gap) bool {
	return g.Path[len(g.Path)-1] == "host_ip" || strings.HasPrefix(g.Text, ":") && strings.Count(g.Text, ":") > 1
}

// deploys reports whether a deploy uses an object of the files.
func (f *File) deploys(section, key string) bool {
	p := f.Project
	switch section {
	case "services":
		return p.Services[key].Name != ""
	case "volumes":
		return f.mounted[key]
	case "networks":
		return slices.Contains(f.usedNetworks(), key)
	}
	return isBlobSection(section) && reader.Get(f.model, section, key) != nil
}

func isBlobSection(section string) bool { return section == "secrets" || section == "configs" }

// indexUses notes the variables and volumes that the deployed services have.
func (f *File) indexUses() {
	f.entries, f.mounted = map[string]bool{}, map[string]bool{}
	for _, s := range f.Project.Services {
		for _, e := range variables(s) {
			f.entries[e] = true
		}
		for _, m := range s.Volumes {
			f.mounted[m.Source] = true
		}
	}
}

// checkRunningValues fails if a deploy would change a running value only because of how it is started or read.
func (p *Plan) checkRunningValues(now cluster) error {
	f := p.objects.file
	if f == nil {
		return nil
	}
	byEntry, byService := map[string][]reader.Gap{}, map[string][]reader.Gap{}
	var errs []error
	for _, g := range f.read.Gaps {
		switch {
		case g.Path == nil:
			byEntry[g.Text] = append(byEntry[g.Text], g)
		case len(g.Path) < 3 || g.Defaulted && !isSecret(g.Variable):
		case g.Path[0] == "services":
			byService[g.Path[1]] = append(byService[g.Path[1]], g)
		case p.replaces(g.Path[0], g.Path[1], now):
			errs = append(errs, changedBy(g, strings.TrimSuffix(g.Path[0], "s")+" "+g.Path[1]))
		}
	}
	for _, name := range f.Project.ServiceNames() {
		v := p.services[f.serviceName(p.objects.Stack, name)]
		if v == nil || v.is == nil || !v.updated {
			continue
		}
		was, err := api.ToServiceSpec(v.file.deployed(v.is).GetSpec())
		if err != nil {
			return err
		}
		errs = append(errs, f.checkVariables(v, name, was.Task.Env, byEntry), now.checkKeys(v, was, byService[name]))
	}
	return errors.Join(errs...)
}

// replaces reports whether the plan gives a config other data, or moves a running stack to another network.
func (p *Plan) replaces(section, key string, now cluster) bool {
	f, stack := p.objects.file, p.objects.Stack
	switch {
	case !f.deploys(section, key):
		return false
	case section == "configs":
		return p.versions[object{string(spec.KindConfig), scoped(stack, key, f.Project.Configs[key].Name, false)}] != nil
	case section == "secrets":
		return p.versions[object{string(spec.KindSecret), scoped(stack, key, f.Project.Secrets[key].Name, false)}] != nil
	case section == "networks":
		n := f.Project.Networks[key]
		runs := slices.ContainsFunc(p.order, func(v *servicePlan) bool { return v.is != nil })
		return runs && now.networks[scoped(stack, key, n.Name, bool(n.External))] == nil
	}
	return false
}

func changedBy(g reader.Gap, what string) error {
	return fmt.Errorf("%s: $%s is not set, so the deploy would change %s: set it in the shell or in .env, or write the new "+
		"value without the variable", g.Place, g.Variable, what)
}

// checkVariables compares the variables of a service of the files with those that it runs with. gaps are by NAME=VALUE.
func (f *File) checkVariables(v *servicePlan, service string, running []string, gaps map[string][]reader.Gap) error {
	written := byName(variables(f.Project.Services[service]), variableName)
	wanted := byName(v.want.Task.Env, variableName)
	var errs []error
	for _, was := range running {
		name, value, _ := strings.Cut(was, "=")
		if value == "" || wanted[name] == was {
			continue
		}
		entry, what := cmp.Or(written[name], name), "the variable "+name+" of service "+v.name
		i := slices.IndexFunc(gaps[entry], func(g reader.Gap) bool { return !g.Defaulted || isSecret(name, g.Variable) })
		switch other := f.read.Ambiguous[entry]; {
		case i >= 0:
			errs = append(errs, changedBy(gaps[entry][i], what))
		case other.Other == was:
			errs = append(errs, fmt.Errorf("%s: %s runs with what 'docker stack' makes of this line, and not with its text: "+
				"write the value that it should have, in quotes and without variables", other.Place, what))
		case entry == name+"=" && isSecret(name):
			errs = append(errs, fmt.Errorf("%s: the deploy would empty %s: give it a value, or remove the line",
				f.sources.Place("services", service, "environment", name), what))
		}
	}
	return errors.Join(errs...)
}

func variableName(entry string) string {
	name, _, _ := strings.Cut(entry, "=")
	return name
}

// checkKeys fails if a service loses a running value under a key that has a gap.
func (c cluster) checkKeys(v *servicePlan, was spec.ServiceSpec, gaps []reader.Gap) error {
	if len(gaps) == 0 {
		return nil
	}
	changed := changedKeys(c.fields(was), c.fields(v.want))
	var errs []error
	for _, g := range gaps {
		if key := fileKeyOf(g.Path[2:]); changed[key] {
			errs = append(errs, changedBy(g, key+" of service "+v.name))
		}
	}
	return errors.Join(errs...)
}
