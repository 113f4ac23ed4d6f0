package stack

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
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
	"runtime":             "",
	"security_opt":        "",
	"storage_opt":         "",
	"umask":               "",
	"userns_mode":         "",
	"uts":                 "",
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

// notes are the keys of services that have no effect. The error names all that are refused.
func (ss sources) notes() ([]Note, error) {
	found := map[string]*Note{}
	var wrong []string
	for _, s := range ss {
		// A key that an anchor brings into several services is at one place.
		seen := map[string]bool{}
		s.services(func(key *yaml.Node) {
			place := fmt.Sprintf("%s:%d", s.name, key.Line)
			if seen[place+key.Value] {
				return
			}
			seen[place+key.Value] = true
			if why, ok := refused[key.Value]; ok {
				text := place + ": " + key.Value + " is not supported"
				if why != "" {
					text += ": " + why
				}
				wrong = append(wrong, text)
			}
			why, ok := ignored[key.Value]
			if !ok {
				return
			}
			if found[key.Value] == nil {
				found[key.Value] = &Note{Key: key.Value, Text: why}
			}
			found[key.Value].Places = append(found[key.Value].Places, place)
		})
	}
	if len(wrong) > 0 {
		return nil, fmt.Errorf("%s", strings.Join(wrong, "\n"))
	}
	var out []Note
	for _, k := range slices.Sorted(maps.Keys(found)) {
		out = append(out, *found[k])
	}
	return out, nil
}

// services calls yield for each key of each service that says something.
func (s *source) services(yield func(key *yaml.Node)) {
	for _, doc := range s.docs {
		if len(doc.Content) == 0 {
			continue
		}
		entries(doc.Content[0], func(k, services *yaml.Node) {
			if k.Value != "services" {
				return
			}
			entries(services, func(_, service *yaml.Node) {
				entries(service, func(k, v *yaml.Node) {
					if v.Tag != "!!null" && v.Tag != "!reset" {
						yield(k)
					}
				})
			})
		})
	}
}
