package stack

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/docker"
	"github.com/shoalnet/shoal/spec"
)

// fact names the smallest part of a service that a line of a file sets.
type fact struct {
	key   string // of a service in a stack file, like deploy.replicas
	item  string // a name, a target or a value, if the key has several
	field string // tells the facts of one key or item apart
}

// facts are the values of a service. Empty values are left out, and spelling and order that have no effect are gone.
type facts map[fact]string

// present is the value of a fact that is an item of a list.
const present = "present"

// noValue is the value of a variable that has only a name.
const noValue = "no value"

// fileKeys has the key of a stack file for each field of a spec, or for the fields below it.
var fileKeys = map[string]string{
	"labels": "deploy.labels", "replicas": "deploy.replicas", "mode": "deploy.mode", "max_concurrent": "deploy.replicas",
	"endpoint_mode": "deploy.endpoint_mode", "constraints": "deploy.placement.constraints",
	"spread": "deploy.placement.preferences", "max_per_node": "deploy.placement.max_replicas_per_node",
	"update": "deploy.update_config", "rollback": "deploy.rollback_config", "restart_delay": "deploy.restart_policy",
	"restart_max": "deploy.restart_policy", "restart_condition": "deploy.restart_policy",
	"restart_window": "deploy.restart_policy", "allow_from": allowFromKey, "allow_to": allowToKey, "balance": shoalPath,
	"routes": routesKey, "task.dir": "working_dir", "task.stop_grace": "stop_grace_period", "task.dns_options": "dns_opt",
	"task.health": "healthcheck", "task.pull": "pull_policy", "task.groups": "group_add", "task.log": "logging",
	"task.resources": "deploy.resources", "task.resources.oom_score_adj": "oom_score_adj", "task.stdin": "stdin_open",
}

// orderedFields are the lists of a spec in which the order counts.
var orderedFields = []string{"task.command", "task.entrypoint", "task.dns", "task.dns_search", "spread", "balance.prefer"}

// fileFacts returns the facts that a service of a file asks for. It returns nil if the service is wrong.
func fileFacts(v Service) facts {
	s, _, err := docker.ToServiceSpec(v.Spec)
	if err != nil {
		return nil
	}
	if v.Own != nil {
		v.Own(&s)
	}
	return factsOf(s, nil)
}

// factsOf returns the facts of a spec. networks has the names of networks by their IDs.
func factsOf(s spec.ServiceSpec, networks map[string]string) facts {
	s = s.Clone()
	t, out := &s.Task, facts{}
	out[fact{key: "image"}] = s.Labels[LabelImage] // without the digest
	delete(s.Labels, LabelImage)
	for _, e := range t.Env {
		name, value, ok := strings.Cut(e, "=")
		if out[fact{key: "environment", item: name}] = noValue; ok {
			out[fact{key: "environment", item: name}] = "=" + value
		}
	}
	for _, m := range t.Mounts {
		out[fact{key: "volumes", item: m.Path()}] = docker.MountSource(m)
		target := m.Path()
		m.Type, m.Source, m.Subpath, m.Target = "", "", "", ""
		out[fact{"volumes", target, "options"}] = jsonText(m)
	}
	for _, p := range s.Ports {
		out[fact{"ports", fmt.Sprintf("%d:%d/%s", p.Published, p.Target, p.Protocol), ""}] = p.String()
	}
	for _, n := range s.Networks {
		name := cmp.Or(networks[n.Network], n.Network)
		out[fact{key: "networks", item: name}] = present
		for _, alias := range n.Aliases {
			out[fact{"networks", name, "alias " + alias}] = present
		}
	}
	for key, refs := range map[string][]spec.BlobRef{"secrets": t.Secrets, "configs": t.Configs} {
		for _, r := range refs {
			out[fact{key, r.Name, "at " + r.Target}] = fmt.Sprintf("owner %s:%s and mode %04o", r.UID, r.GID, r.FileMode())
		}
	}
	if h := t.Health; h != nil && (h.Command != "" || len(h.Exec) > 0) {
		out[fact{key: "healthcheck.test"}] = jsonText(append([]string{h.Command}, h.Exec...))
		h.Command, h.Exec = "", nil
	}
	s.Name, s.Docker, s.Ports, s.Networks = "", "", nil, nil
	t.Image, t.RegistryAuth, t.Env, t.Mounts, t.Secrets, t.Configs = "", "", nil, nil, nil, nil
	var rest map[string]any
	_ = json.Unmarshal([]byte(jsonText(s)), &rest) // it was just encoded
	out.add("", rest)
	return out
}

// add adds the facts of a field of a spec, by its path of JSON names.
func (out facts) add(field string, v any) {
	key := fileKey(field)
	switch v := v.(type) {
	case map[string]any:
		for name, e := range v {
			if field == "labels" || field == "task.labels" || field == "task.sysctls" {
				out[fact{key: key, item: name}] = fmt.Sprint("=", e)
			} else {
				out.add(strings.TrimPrefix(field+"."+name, "."), e)
			}
		}
	case []any:
		out.addList(field, v)
	default:
		if value := text(field, v); value != "-" {
			out[fact{key: key, field: field}] = value
		}
	}
}

// addList adds a fact for each item of a list, or one fact for a list whose order counts.
func (out facts) addList(field string, list []any) {
	key, ordered := fileKey(field), slices.Contains(orderedFields, field)
	var items []string
	seen := map[string]bool{}
	for _, e := range list {
		if item := jsonText(e); !ordered {
			out[fact{key: key, item: text("", e)}] = present
		} else if key == "command" || key == "entrypoint" || !seen[item] { // a repeated server has no effect
			items, seen[item] = append(items, item), true
		}
	}
	if len(items) > 0 {
		out[fact{key: key}] = strings.Join(items, " ")
	}
}

// fileKey returns the key of a stack file that sets a field of a spec.
func fileKey(field string) string {
	for above := field; ; above = above[:strings.LastIndex(above, ".")] {
		if key, ok := fileKeys[above]; ok {
			return key
		}
		if !strings.Contains(above, ".") {
			return strings.TrimPrefix(field, "task.")
		}
	}
}

func jsonText(v any) string {
	b, _ := json.Marshal(v) // specs and their parts can be encoded
	return string(b)
}
