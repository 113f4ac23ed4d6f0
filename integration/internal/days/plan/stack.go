package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Role says what a service does with data.
type Role string

// The roles.
const (
	Stateless Role = "stateless"
	Writer    Role = "writer" // writes to the volume "data"
	Reader    Role = "reader" // reads that volume
	Member    Role = "member" // each replica writes to a volume of its own
	Job       Role = "job"    // writes once to the volume of a writer or a member; no stack file has it
	Single    Role = "single" // a single writer on shared storage; no stack file has it
)

// Service is a service of a stack file.
type Service struct {
	Role        Role
	Replicas    int
	Release     int // a variable, whose change replaces the tasks
	Parallelism int
	StopFirst   bool
	OnePerNode  bool

	// In a day of data:
	Mount    string // the kind
	ReadOnly bool
	Data     string // tells its data from that of an earlier service with such a mount
}

// Stack is a stack file.
type Stack struct {
	Team      string
	Services  map[string]Service
	Reserves  bool // each replica reserves a part of a CPU
	Routed    bool // each service has a route, which it keeps under a new name
	Encrypted bool // its network is

	Data     bool // it is that of a day of data
	Compose  bool // it is deployed with --compose
	Standbys bool // its named volumes have standbys
	Mistyped bool // its external volume has a wrong name
}

func (s Stack) clone() Stack {
	s.Services = maps.Clone(s.Services)
	return s
}

func (s Stack) names() []string { return slices.Sorted(maps.Keys(s.Services)) }

// identity are the variables by which a program tells the witness who it is.
var identity = []string{"SERVICE={{.Service.Name}}", "SLOT={{.Task.Slot}}", "TASK={{.Task.ID}}", "NODE={{.Node.Hostname}}"}

// WitnessDir stands for the directory of the witness's socket, in stack files and in steps.
const WitnessDir = "/WITNESS"

// YAML returns the file. It needs the file TEAM.conf beside it.
func (s Stack) YAML() []byte {
	if s.Data {
		return s.dataYAML()
	}
	b := fmt.Appendf(nil, `version: "3.9"
x-app: &app
  image: %s
  configs: [settings]
  healthcheck: {test: [CMD, /app, health], interval: 1s, retries: 1, start_period: 1m}
x-env: &env {%s", PASSWORD: %s, START: 200ms}
configs: {settings: {file: %[4]s.conf}}
volumes: {data: {}, part: {name: "%[4]s_part{{.Task.Slot}}"}}
services:
`, Image(s.Team), strings.ReplaceAll(strings.Join(identity, `", `), "=", `: "`), Password(s.Team), s.Team)
	for _, name := range s.names() {
		v := s.Services[name]
		var env, volume string
		switch v.Role {
		case Writer:
			env, volume = ", DATA: rw, STOP: 800ms, VOLUME: "+s.Team+"_data", `, "data:/data"`
		case Reader:
			env, volume = ", DATA: ro, VOLUME: "+s.Team+"_data", `, "data:/data:ro"`
		case Member:
			env, volume = `, DATA: rw, START: 600ms, VOLUME: "`+s.Team+`_part{{.Task.Slot}}"`, `, "part:/data"`
		}
		policy := fmt.Sprintf("monitor: 300ms, parallelism: %d", v.Parallelism)
		if v.StopFirst {
			policy += ", order: stop-first"
		}
		var resources, more string
		if v.Role == Stateless { // backends that it replaces drain for so long
			more = "    stop_grace_period: 1s\n"
		}
		if s.Reserves {
			resources = `, resources: {reservations: {cpus: "0.1"}}`
		}
		if v.OnePerNode {
			resources += ", placement: {max_replicas_per_node: 1}"
		}
		if s.Routed {
			more += fmt.Sprintf("    x-routes: [\"http://%s.test/%s:80\"]\n", s.Team, v.Role)
		}
		b = fmt.Appendf(b, `  %s:
    <<: *app
    environment: {<<: *env, ROLE: %s, RELEASE: r%d%s}
    volumes: ["%s:/witness:ro"%s]
    deploy: {replicas: %d, restart_policy: {delay: 100ms}, update_config: {%s}, rollback_config: {%[8]s}%s}
%s`, name, v.Role, v.Release, env, WitnessDir, volume, v.Replicas, policy, resources, more)
	}
	if s.Encrypted {
		b = append(b, "networks: {default: {driver_opts: {encrypted: \"\"}}}\n"...)
	}
	return b
}
