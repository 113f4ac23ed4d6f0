package docker

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/spec"
)

// TestWhatASwarmAccepts: each service becomes a valid one, and is unchanged when it is posted again.
func TestWhatASwarmAccepts(t *testing.T) {
	type service = spec.ServiceSpec
	task := func(keys string) string { return `"TaskTemplate": {` + keys + `}` }
	container := func(keys string) string { return task(`"ContainerSpec": {` + keys + `}`) }
	volume := func(options string) string {
		return container(`"Mounts": [{"Source": "data", "Target": "/d", "VolumeOptions": {"DriverConfig": {"Options": {` +
			options + `}}}}]`)
	}
	health := func(s service) any { return fmt.Sprintf("%v %q", s.Task.Health.Disabled, s.Task.Health.Command) }
	for name, c := range map[string]struct {
		posted        string
		get           func(service) any
		want, warning string
	}{
		"rollback of a rollback": {`"RollbackConfig": {"FailureAction": "rollback"}`,
			func(s service) any { return s.Rollback.FailureAction }, "pause", "failure action rollback is ignored"},
		"spread": {task(`"Placement": {"Preferences": [{"Spread": {"SpreadDescriptor": "node.id"}},
			{"Spread": {"SpreadDescriptor": "Node.Labels.Zone"}}]}`),
			func(s service) any { return s.Spread }, "[node.labels.Zone]", "spread=node.id is ignored"},
		"global with a maximum": {`"Mode": {"Global": {}}, ` + task(`"Placement": {"MaxReplicas": 1}`),
			func(s service) any { return s.MaxPerNode }, "0", "replicas per node is ignored"},
		"job with updates": {`"Mode": {"GlobalJob": {}}, "RollbackConfig": {}`,
			func(s service) any { return s.Rollback == nil }, "true", "rollback settings are ignored"},
		"little CPU": {task(`"Resources": {"Reservations": {"NanoCPUs": 1000000}}`),
			func(s service) any { return s.Task.Resources.ReserveNanoCPUs }, "10000000", "0.001 is raised"},
		"reservations above limits": {task(`"Resources": {"Limits": {"NanoCPUs": 20000000, "MemoryBytes": 8000000},
			"Reservations": {"NanoCPUs": 30000000, "MemoryBytes": 9000000}}`),
			func(s service) any { return []int64{s.Task.Resources.ReserveNanoCPUs, s.Task.Resources.ReserveMemory} },
			"[20000000 8000000]", "memory reservation of 9000000 bytes is lowered"},
		"restart condition": {task(`"RestartPolicy": {"Condition": "ON_FAILURE"}`),
			func(s service) any { return s.RestartCondition }, "on-failure", ""},
		"modes of ports": {`"EndpointSpec": {"Ports": [{"TargetPort": 1, "PublishMode": "Host"},
			{"TargetPort": 2, "PublishMode": "overlay"}]}`,
			func(s service) any { return s.Ports[0].Mode + s.Ports[1].Mode }, "hostingress", "mode overlay of port 2"},
		"host and another network": {task(`"Networks": [{"Target": "host"}, {"Target": "app"}]`),
			func(s service) any { return fmt.Sprint(len(s.Networks), s.Networks[0].Network) }, "1app",
			"network host is ignored"},
		"host with ports": {`"EndpointSpec": {"Ports": [{"TargetPort": 1, "PublishMode": "host"}]}, ` +
			task(`"Networks": [{"Target": "host", "Aliases": ["a"]}]`),
			func(s service) any { return len(s.Ports) + len(s.Networks[0].Aliases) }, "0", "published ports are ignored"},
		"alias": {task(`"Networks": [{"Target": "app", "Aliases": ["*.example.com", "web"]}]`),
			func(s service) any { return s.Networks[0].Aliases }, "[web]", "alias *.example.com is ignored"},
		"hostname": {container(`"Hostname": "mail."`), func(s service) any { return s.Task.Hostname }, "", "is ignored"},
		"hosts": {container(`"Hosts": [" a", "10.0.0.1 *.b c"]`), func(s service) any { return s.Task.ExtraHosts },
			"[c:10.0.0.1]", "extra host *.b:10.0.0.1 is ignored"},
		"Docker's own resolver": {container(`"DNSConfig": {"Nameservers": ["127.0.0.11", "1.1.1.1"], "Search": [""]}`),
			func(s service) any { return fmt.Sprint(s.Task.DNS, s.Task.DNSSearch) }, "[1.1.1.1] []", "127.0.0.11 is ignored"},
		"sysctl": {container(`"Sysctls": {"vm.max_map_count": "1", "net.core.somaxconn": "2"}`),
			func(s service) any { return s.Task.Sysctls }, "map[net.core.somaxconn:2]", "vm.max_map_count is ignored"},
		"test without a kind": {container(`"Healthcheck": {"Test": ["curl", "a"]}`), health, `true ""`, "is ignored"},
		"empty test":          {container(`"Healthcheck": {"Test": ["CMD-SHELL", ""]}`), health, `true ""`, "is ignored"},
		"merged tests": {container(`"Healthcheck": {"Test": ["CMD-SHELL", "a", "CMD", "b"]}`), health, `false "a"`,
			""},
		"log option": {task(`"LogDriver": {"Options": {"max-file": "3", "tag": "a"}}`),
			func(s service) any { return s.Task.Log.Files }, "3", "log option tag=a is ignored"},
		"size of a volume": {volume(`"size": "10"`), func(s service) any { return s.Task.Mounts[0].DriverOpts }, "map[]",
			"size of volume data is ignored"},
		"type of a bind": {volume(`"type": "volume", "o": "bind", "device": "/a"`),
			func(s service) any { return s.Task.Mounts[0].DriverOpts["type"] }, "none", ""},
		"join": {container(`"Env": ["A={{join \"-\" .Service.Name .Task.Slot}}"]`),
			func(s service) any { level, _ := s.NeedsLevel(); return level }, "12", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var in swarm.ServiceSpec
			if err := json.Unmarshal([]byte(`{"Name": "web", `+c.posted+`}`), &in); err != nil {
				t.Fatal(err)
			}
			if in.TaskTemplate.ContainerSpec == nil {
				in.TaskTemplate.ContainerSpec = &swarm.ContainerSpec{}
			}
			in.TaskTemplate.ContainerSpec.Image = "nginx"
			posted := Posted(in)
			s, warnings, err := ToServiceSpec(in)
			if err == nil {
				err = s.Validate()
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(c.get(s)); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
			if got := strings.Join(warnings, "\n"); !strings.Contains(got, c.warning) || c.warning == "" && got != "" {
				t.Errorf("warnings %q, want %q", got, c.warning)
			}
			if s.Docker = Posted(in); s.Docker != posted {
				t.Errorf("the posted spec was changed to %s", s.Docker)
			}
			again, _, err := UpdateServiceSpec(s, in)
			a, _ := json.Marshal(again)
			b, _ := json.Marshal(s)
			if err != nil || string(a) != string(b) {
				t.Errorf("posted again: %v\n%s, was\n%s", err, a, b)
			}
		})
	}
}

func TestNetworksThatASwarmAccepts(t *testing.T) {
	for posted, c := range map[string]struct{ want, warning string }{
		`"Options": {"encrypted": "yes"}`:                 {"map[encrypted:true] []", ""},
		`"Options": {"encrypted": "no"}`:                  {"map[encrypted:true] []", "turns encryption on"},
		`"Options": {"encrypted": "false"}`:               {"map[encrypted:false] []", ""},
		`"Options": {"secure": "1", "icc": "false"}`:      {"map[icc:false] []", "option secure is ignored"},
		`"IPAM": {"Config": [{"Subnet": "10.5.1.1/24"}]}`: {"map[] [10.5.1.0/24]", "is read as 10.5.1.0/24"},
		`"EnableIPv6": true`:                              {"map[] []", ""},

		`"EnableIPv6": true, "IPAM": {"Config": [{"Subnet": "fd00::/64"}]}`: {"map[] [fd00::/64]", ""},
	} {
		var in network.CreateRequest
		if err := json.Unmarshal([]byte(`{"Name": "app", "Driver": "overlay", `+posted+`}`), &in); err != nil {
			t.Fatal(err)
		}
		req, err := ToNetwork(in)
		if err == nil {
			err = spec.ValidateOptions(req.Options)
		}
		if got := fmt.Sprint(req.GetOptions(), req.GetSubnets()); err != nil || got != c.want {
			t.Errorf("%s: %v: %s, want %s", posted, err, got, c.want)
		}
		_, warnings := FitNetwork(in)
		if got := strings.Join(warnings, "\n"); !strings.Contains(got, c.warning) || c.warning == "" && got != "" {
			t.Errorf("%s: warnings %q, want %q", posted, got, c.warning)
		}
	}
}
