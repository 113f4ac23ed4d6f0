package stack

import (
	"cmp"
	"maps"
	"slices"
)

// This file tells which keys of a stack file have changed a service.

// fileKeys has the key of a stack file for the fields of a spec. Other fields of a task have the names of their keys.
var fileKeys = map[string]string{
	"labels": "deploy.labels", "replicas": "deploy.replicas", "endpoint_mode": "deploy.endpoint_mode",
	"constraints": "deploy.placement", "spread": "deploy.placement", "update": "deploy.update_config",
	"rollback": "deploy.rollback_config", "restart_condition": "deploy.restart_policy", "routes": routesKey,
	"allow_from": allowFromKey, "allow_to": allowToKey, "balance": shoalPath, "schedule": shoalPath, "egress": shoalPath,
	"backends": shoalPath, "task.dir": "working_dir", "task.dns_options": "dns_opt", "task.health": "healthcheck",
	"task.pull": "pull_policy", "task.groups": "group_add", "task.log": "logging", "task.mounts": "volumes",
	"task.host_namespaces": "pid", "task.links": "external_links",
}

// sameKeys are the keys of a service that set the same field as another one.
var sameKeys = map[string]string{"restart": "deploy.restart_policy", "ipc": "pid", "uts": "pid", "tmpfs": "volumes", "container_name": "networks"}

// fileKeyOf returns the key of changedKeys for a path below a service.
func fileKeyOf(path []string) string {
	if path[0] == "deploy" && len(path) > 1 {
		return "deploy." + path[1]
	}
	return cmp.Or(sameKeys[path[0]], path[0])
}

// changedKeys returns the keys of a stack file under which a spec loses or changes a value. was and now are results of
// cluster.fields.
func changedKeys(was, now map[string]any) map[string]bool {
	out := map[string]bool{}
	note := func(prefix string, was, now map[string]any) {
		for field, v := range was {
			if field != "task" && loses(v, now[field]) {
				out[cmp.Or(fileKeys[prefix+field], field)] = true
			}
		}
	}
	if labels := mapping(was["labels"]); labels != nil { // the digest of an image can change by itself
		out["image"] = labels[LabelImage] != mapping(now["labels"])[LabelImage]
		delete(labels, LabelImage)
	}
	delete(mapping(was["task"]), "image")
	note("", was, now)
	note("task.", mapping(was["task"]), mapping(now["task"]))
	return out
}

// loses reports whether a value of JSON has something that another one lacks.
func loses(was, now any) bool {
	switch was := was.(type) {
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Keys(was)), func(key string) bool { return loses(was[key], mapping(now)[key]) })
	case []any:
		kept := map[string]bool{}
		for _, item := range items(now) {
			kept[text("", item)] = true
		}
		return slices.ContainsFunc(was, func(item any) bool { return !kept[text("", item)] })
	}
	return text("", was) != "-" && text("", was) != text("", now)
}
