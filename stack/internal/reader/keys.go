package reader

import (
	"errors"
	"maps"
	"slices"
	"strings"
)

// Keys of services that have no effect, each with what to do instead. 'docker stack' ignores
// most of them too, and refuses the others.
var ignored = map[string]string{
	"annotations":         "use labels",
	"attach":              "see 'shoal svc logs'",
	"blkio_config":        "",
	"build":               "build the image, and push or load it",
	"cgroup":              "",
	"cgroup_parent":       "",
	"cgroupns_mode":       "",
	"container_name":      "other services reach it by the service's name",
	"develop":             "",
	"device_cgroup_rules": "",
	"domainname":          "use hostname",
	"expose":              "services on one network reach all ports of each other",
	"external_links":      "put both on one network",
	"ipc":                 "",
	"links":               "services on one network know each other by name: use aliases for further names",
	"mac_address":         "",
	"network_mode":        "use networks: with an external network named host for the node's own",
	"oom_kill_disable":    "",
	"pid":                 "",
	"platform":            "use deploy.placement.constraints with node.platform.arch",
	"post_start":          "",
	"pre_start":           "",
	"pre_stop":            "",
	"pull_refresh_after":  "",
	"runtime":             "",
	"security_opt":        "",
	"storage_opt":         "",
	"umask":               "",
	"userns_mode":         "",
	"uts":                 "",
}

// ignoredBelow has the other keys that have no effect, by their paths. A * is any name, or any item of a list.
var ignoredBelow = map[string]string{
	"services.*.depends_on.*.restart":            "",
	"services.*.networks.*.gw_priority":          "",
	"services.*.networks.*.interface_name":       "",
	"services.*.networks.*.ipv4_address":         "other services use the service's name",
	"services.*.networks.*.ipv6_address":         "other services use the service's name",
	"services.*.networks.*.link_local_ips":       "",
	"services.*.networks.*.mac_address":          "",
	"services.*.networks.*.priority":             "",
	"services.*.ports.*.app_protocol":            "",
	"services.*.ports.*.name":                    "",
	"services.*.volumes.*.bind.create_host_path": "create the directory on the nodes",
	"services.*.volumes.*.bind.recursive":        "",
	"services.*.volumes.*.bind.selinux":          "",
	"services.*.volumes.*.volume.labels":         "label the volume under the top-level volumes",
	"networks.*.enable_ipv4":                     "name the network's subnets under ipam.config",
	"networks.*.ipam.config.*.aux_addresses":     "use ip_range to keep addresses free",
	"networks.*.ipam.options":                    "",
	"volumes.*.x-cluster-spec":                   "cluster volumes are not supported",
}

// Keys of services that make a file wrong, as what they ask for would be missed.
var refused = map[string]string{
	"credential_spec": "it is of Windows",
	"cpu_count":       limits,
	"cpu_percent":     limits,
	"cpu_period":      limits,
	"cpu_quota":       limits,
	"cpu_rt_period":   limits,
	"cpu_rt_runtime":  limits,
	"cpu_shares":      limits,
	"cpus":            limits,
	"cpuset":          limits,
	"gpus":            "use devices",
	"mem_limit":       limits,
	"mem_reservation": "use deploy.resources.reservations",
	"mem_swappiness":  limits,
	"memswap_limit":   limits,
	"models":          "run the model as a service",
	"pids_limit":      limits,
	"provider":        "",
	"use_api_socket":  "mount the socket with volumes",
	"volume_driver":   "name the driver of each volume, under the top-level volumes",
	"volumes_from":    "define the volume under the top-level volumes, and name it in each service",
	"log_driver":      "use logging.driver",
	"log_opt":         "use logging.options",
	"net":             "use networks",
}

const limits = "use deploy.resources.limits"

// A Note says that keys of a file have no effect.
type Note struct {
	Places []string `json:"places"` // FILE:LINE
	Key    string   `json:"key"`
	Text   string   `json:"text,omitempty"` // what to do instead
}

func (n Note) String() string {
	s := strings.Join(n.Places, ", ") + ": " + n.Key + " is ignored"
	if n.Text != "" {
		s += ": " + n.Text
	}
	return s
}

// refusal returns an error that names all keys that are refused, or nil.
func (ss Sources) refusal() error {
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(refused)) {
		for _, place := range ss.all("services", "*", key) {
			errs = append(errs, errors.New(strings.TrimSuffix(place+": "+key+" is not supported: "+refused[key], ": ")))
		}
	}
	return errors.Join(errs...)
}

// notes returns the keys that have no effect.
func (ss Sources) notes() (out []Note) {
	add := func(text string, path ...string) {
		key := slices.DeleteFunc(slices.Clone(path[2:]), func(k string) bool { return k == "*" })
		if places := ss.all(path...); len(places) > 0 {
			out = append(out, Note{places, strings.Join(key, "."), text})
		}
	}
	for key, text := range ignored {
		add(text, "services", "*", key)
	}
	for path, text := range ignoredBelow {
		add(text, strings.Split(path, ".")...)
	}
	slices.SortFunc(out, func(a, b Note) int { return strings.Compare(a.Key, b.Key) })
	return out
}

// forValidation returns a copy of a model without what needs no validation: keys that have no effect, and the
// repeated hosts that merged files can have.
func forValidation(model map[string]any) map[string]any {
	model = clone(model)
	for _, s := range objects(model, "services") {
		maps.DeleteFunc(s, func(key string, _ any) bool { _, ok := ignored[key]; return ok })
		if hosts, ok := s["extra_hosts"].([]any); ok {
			seen := map[string]bool{}
			s["extra_hosts"] = slices.DeleteFunc(hosts, func(h any) (again bool) {
				again, seen[textAt(h)] = seen[textAt(h)], true
				return again
			})
		}
	}
	return model
}
