package docker

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/spec"
)

// rnd makes random specs, each part of which may be left out.
type rnd struct{ *rand.Rand }

func pick[T any](r rnd, of ...T) T { return of[r.IntN(len(of))] }

func maybe[T any](r rnd, v T) (out T) {
	if r.IntN(3) > 0 {
		return v
	}
	return out
}

func some[T any](r rnd, item func(i int) T) (out []T) {
	for i := range r.IntN(4) {
		out = append(out, item(i))
	}
	return out
}

func (r rnd) word(i int) string { return fmt.Sprintf("%s%d", pick(r, "a", "web", "x-y"), i) }
func (r rnd) labels() map[string]string {
	out := map[string]string{}
	for i := range r.IntN(3) {
		out[r.word(i)] = pick(r, "", "v", "ä = ö")
	}
	return out
}
func (r rnd) duration() time.Duration { return time.Duration(1+r.IntN(90000)) * time.Millisecond }

func ptr[T any](v T) *T { return &v }

// docker is a random spec as a client of Docker's API may post it.
func (r rnd) docker() swarm.ServiceSpec {
	update := func(actions ...swarm.FailureAction) *swarm.UpdateConfig {
		return maybe(r, &swarm.UpdateConfig{Parallelism: uint64(r.IntN(4)), Delay: maybe(r, r.duration()), FailureAction: pick(r, append(actions, "", "pause", "continue")...),
			Monitor: maybe(r, r.duration()), MaxFailureRatio: pick[float32](r, 0, 0.1, 0.35), Order: pick[swarm.UpdateOrder](r, "", "stop-first", "start-first")})
	}
	c := &swarm.ContainerSpec{Image: "app:1", Labels: r.labels(), Command: some(r, r.word), Args: some(r, r.word), Hostname: maybe(r, "h-{{.Task.Slot}}"),
		Env: some(r, func(i int) string { return fmt.Sprintf("%s%s", r.word(i), pick(r, "", "=", "=a=b")) }), Dir: maybe(r, "/srv"), User: maybe(r, "1:2"), Groups: some(r, r.word),
		Privileges: maybe(r, &swarm.Privileges{NoNewPrivileges: r.IntN(2) == 0, SELinuxContext: maybe(r, &swarm.SELinuxContext{Disable: true, User: "u"}),
			Seccomp: maybe(r, &swarm.SeccompOpts{Mode: pick(r, swarm.SeccompModeDefault, swarm.SeccompModeUnconfined)}), AppArmor: maybe(r, &swarm.AppArmorOpts{Mode: swarm.AppArmorModeDisabled})}),
		Init: maybe(r, ptr(r.IntN(2) == 0)), StopSignal: maybe(r, "SIGINT"), TTY: r.IntN(2) == 0, OpenStdin: r.IntN(2) == 0, ReadOnly: r.IntN(2) == 0,
		StopGracePeriod: maybe(r, ptr(time.Duration(r.IntN(1e10)))), Hosts: some(r, func(i int) string { return fmt.Sprintf("10.0.0.%d %s%s", i+1, r.word(i), pick(r, "", " more")) }),
		DNSConfig: maybe(r, &swarm.DNSConfig{Nameservers: maybe(r, []netip.Addr{netip.MustParseAddr("10.0.0.53")}), Search: some(r, r.word)}),
		Sysctls:   maybe(r, map[string]string{"net.core.somaxconn": "512"}), CapabilityAdd: maybe(r, []string{"CAP_NET_ADMIN", "ALL"}), CapabilityDrop: maybe(r, []string{"MKNOD"}),
		Ulimits: maybe(r, []*container.Ulimit{{Name: "nofile", Soft: 10, Hard: 20}, {Name: "core", Soft: -1, Hard: -1}}), OomScoreAdj: int64(r.IntN(100)),
		Healthcheck: maybe(r, &container.HealthConfig{Test: pick(r, nil, []string{"NONE"}, []string{"CMD", "true"}, []string{"CMD-SHELL", "curl x"}), Interval: maybe(r, r.duration()), Retries: r.IntN(3)}),
		Secrets: some(r, func(i int) *swarm.SecretReference {
			return &swarm.SecretReference{SecretID: "id" + r.word(i), SecretName: r.word(i), File: &swarm.SecretReferenceFileTarget{Name: r.word(i), UID: "0", GID: pick(r, "", "0", "7"), Mode: pick[os.FileMode](r, 0o444, 0o400)}}
		}),
		Mounts: some(r, func(i int) mount.Mount {
			m := mount.Mount{Type: pick(r, mount.TypeBind, mount.TypeVolume, mount.TypeTmpfs), Target: "/" + r.word(i), ReadOnly: r.IntN(2) == 0, Consistency: maybe(r, mount.ConsistencyCached)}
			switch m.Type {
			case mount.TypeBind:
				m.Source, m.BindOptions = "/src", maybe(r, &mount.BindOptions{Propagation: "rslave", NonRecursive: r.IntN(2) == 0})
			case mount.TypeVolume:
				m.Source, m.VolumeOptions = "vol", maybe(r, &mount.VolumeOptions{NoCopy: r.IntN(2) == 0, Labels: r.labels(), Subpath: maybe(r, "part"), DriverConfig: maybe(r, &mount.Driver{Name: pick(r, "", "local"), Options: maybe(r, map[string]string{"type": "nfs", "o": "addr=10.0.0.9", "device": ":/x"})})})
			case mount.TypeTmpfs:
				m.TmpfsOptions = maybe(r, &mount.TmpfsOptions{SizeBytes: 1 << 20, Mode: pick[os.FileMode](r, 0, 0o700, 0o1777)})
			}
			return m
		}),
	}
	s := swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "web", Labels: r.labels()}, UpdateConfig: update("rollback"), RollbackConfig: update(),
		TaskTemplate: swarm.TaskSpec{ContainerSpec: c, ForceUpdate: uint64(r.IntN(3)), Runtime: pick(r, "", swarm.RuntimeContainer),
			Resources:     maybe(r, &swarm.ResourceRequirements{Limits: maybe(r, &swarm.Limit{NanoCPUs: 5e8, MemoryBytes: 64 << 20, Pids: int64(r.IntN(2) * 100)}), Reservations: maybe(r, &swarm.Resources{NanoCPUs: 1e8})}),
			RestartPolicy: maybe(r, &swarm.RestartPolicy{Condition: pick[swarm.RestartPolicyCondition](r, "", "any", "none", "on-failure"), Delay: maybe(r, ptr(r.duration())), MaxAttempts: maybe(r, ptr(uint64(r.IntN(4)))), Window: maybe(r, ptr(r.duration()))}),
			Placement: maybe(r, &swarm.Placement{Constraints: some(r, func(i int) string { return "node.labels.x == " + r.word(i) }), MaxReplicas: uint64(r.IntN(3)),
				Preferences: some(r, func(i int) swarm.PlacementPreference {
					return swarm.PlacementPreference{Spread: &swarm.SpreadOver{SpreadDescriptor: "node.labels." + r.word(i)}}
				}), Platforms: maybe(r, []swarm.Platform{{Architecture: "amd64", OS: "linux"}})}),
			Networks: some(r, func(i int) swarm.NetworkAttachmentConfig {
				return swarm.NetworkAttachmentConfig{Target: fmt.Sprint("net", i), Aliases: some(r, r.word), DriverOpts: maybe(r, map[string]string{"a": "b"})}
			}),
			LogDriver: maybe(r, &swarm.Driver{Name: pick(r, "json-file", "gelf", ""), Options: maybe(r, map[string]string{"max-size": "10m", "tag": "x"})})},
		EndpointSpec: maybe(r, &swarm.EndpointSpec{Mode: pick[swarm.ResolutionMode](r, "", "vip"), Ports: some(r, func(i int) swarm.PortConfig {
			return swarm.PortConfig{Name: maybe(r, "http"), Protocol: pick[network.IPProtocol](r, "", "tcp", "udp"), TargetPort: uint32(80 + i), PublishedPort: uint32(r.IntN(2) * (8080 + i)), PublishMode: pick[swarm.PortConfigPublishMode](r, "", "ingress", "host")}
		})}),
	}
	s.Mode = pick(r, swarm.ServiceMode{Replicated: &swarm.ReplicatedService{Replicas: maybe(r, ptr(uint64(r.IntN(9))))}}, swarm.ServiceMode{Global: &swarm.GlobalService{}},
		swarm.ServiceMode{ReplicatedJob: &swarm.ReplicatedJob{MaxConcurrent: maybe(r, ptr(uint64(2))), TotalCompletions: maybe(r, ptr(uint64(5)))}}, swarm.ServiceMode{GlobalJob: &swarm.GlobalJob{}})
	if s.Mode.Global != nil || s.Mode.GlobalJob != nil {
		if s.TaskTemplate.Placement != nil {
			s.TaskTemplate.Placement.MaxReplicas = 0
		}
	}
	return s
}

// shoal is a random spec as the command line makes them.
func (r rnd) shoal() spec.ServiceSpec {
	policy := func() *spec.UpdateConfig {
		return maybe(r, &spec.UpdateConfig{Parallelism: r.IntN(4), Delay: maybe(r, r.duration()), Monitor: maybe(r, r.duration()), MaxFailureRatio: pick(r, 0, 1/3.0, 0.1), FailureAction: pick(r, "", "pause", "continue"), Order: pick(r, "", "start-first", "stop-first")})
	}
	s := spec.ServiceSpec{Name: "web", Labels: r.labels(), Mode: pick(r, "", spec.ModeReplicated, spec.ModeGlobal, spec.ModeReplicatedJob), EndpointMode: "vip",
		Networks:    []spec.NetworkAttachment{{Network: "app", Aliases: some(r, r.word), Addrs: maybe(r, []netip.Addr{netip.MustParseAddr("10.0.1.77")})}, {Network: "db"}},
		Constraints: some(r, func(i int) string { return "node.labels.x!=" + r.word(i) }), RestartDelay: maybe(r, r.duration()), RestartMax: r.IntN(3), ListenTimeout: maybe(r, r.duration()),
		AllowFrom: maybe(r, []string{"service=web"}), AllowTo: maybe(r, []string{"none"}),
		Update: policy(), Rollback: policy(), Spread: maybe(r, []string{"node.labels.zone"}), Platforms: maybe(r, []string{"linux/amd64", "linux/"}), RestartCondition: pick(r, "", spec.RestartOnFailure, spec.RestartNone), RestartWindow: maybe(r, r.duration()), ForceUpdate: uint64(r.IntN(3)),
		Ports: some(r, func(i int) spec.Port {
			return spec.Port{Published: uint16(8080 + i), Target: uint16(80 + i), Protocol: pick(r, "tcp", "udp"), Mode: pick(r, spec.PortIngress, spec.PortHost, spec.PortLocal), Addr: maybe(r, netip.MustParseAddr("192.0.2.1")), NAT: r.IntN(2) == 0}
		}),
		Task: spec.TaskSpec{Command: some(r, r.word), Env: some(r, func(i int) string { return r.word(i) + pick(r, "", "=1") }), Labels: r.labels(), StopGrace: maybe(r, r.duration()), Hostname: maybe(r, "h"), TTY: r.IntN(2) == 0,
			ExtraHosts: maybe(r, []string{"a:10.0.0.1", "b:host-gateway"}), Expose: maybe(r, []string{"80/tcp"}), Links: maybe(r, []string{"db:d"}),
			Health: maybe(r, &spec.HealthCheck{Command: pick(r, "", "true"), Retries: 1, Interval: maybe(r, r.duration())}), Log: maybe(r, spec.LogConfig{Driver: "local", Size: 1 << 20}),
			Secrets: some(r, func(i int) spec.BlobRef {
				return spec.BlobRef{ID: r.word(i), Name: r.word(i), Target: maybe(r, r.word(i)), UID: maybe(r, "5"), Mode: uint32(r.IntN(2) * 0o400)}
			}),
			Resources: spec.Resources{Memory: int64(r.IntN(2)) << 28, MemorySwap: maybe(r, int64(-1)), MemoryLow: maybe(r, int64(1<<27)), CPUShares: maybe(r, int64(99)), CpusetCPUs: maybe(r, "0-1"), Pids: pick[int64](r, 0, -1, 50), OOMScoreAdj: r.IntN(5)},
			Container: spec.Container{Image: "app:1", Entrypoint: maybe(r, []string{"/run"}), Pull: maybe(r, spec.PullAlways), RegistryAuth: maybe(r, "e30="), ReadOnly: r.IntN(2) == 0, Privileged: r.IntN(2) == 0, CapAdd: maybe(r, []string{"NET_ADMIN"}),
				SecurityOpt: maybe(r, []string{"systempaths=unconfined", "no-new-privileges=true", "apparmor=mine"}), Devices: maybe(r, []string{"/dev/fuse"}), ShmSize: maybe(r, int64(1<<20)), Ulimits: maybe(r, []string{"nofile=5"}), Init: r.IntN(2) == 0,
				Mounts: some(r, func(i int) spec.Mount {
					return spec.Mount{Type: spec.MountTmpfs, Target: "/" + strconv.Itoa(i), Size: maybe(r, int64(5000)), Mode: pick[uint32](r, 0, 0o1777, 0o700), Options: maybe(r, []string{"noexec", "uid=5"})}
				})}}}
	switch {
	case s.Global():
	case s.Job():
		s.Replicas, s.MaxConcurrent = 3, r.IntN(3)
	default:
		s.Replicas, s.MaxPerNode = r.IntN(5), r.IntN(3)
	}
	if s.Job() {
		s.Update, s.Rollback = nil, nil
	}
	return s
}

// kept is a spec after the managers have stored it, and sent it.
func kept(t *testing.T, s spec.ServiceSpec) spec.ServiceSpec {
	t.Helper()
	out, err := api.ToServiceSpec(api.ServiceSpec(s))
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// sent is what a client sees, or sends.
func sent(t *testing.T, s swarm.ServiceSpec) (out swarm.ServiceSpec) {
	t.Helper()
	b, err := json.Marshal(s)
	if err == nil {
		err = json.Unmarshal(b, &out)
	}
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func alike(a, b any) bool { return same(reflect.ValueOf(a), reflect.ValueOf(b)) }

func text(v any) string { b, _ := json.MarshalIndent(v, "", " "); return string(b) }

// TestNothingIsLost reads, changes and writes back random specs, as Docker's clients do.
func TestNothingIsLost(t *testing.T) {
	r := rnd{rand.New(rand.NewPCG(seedtest.Get(t, 1, "SHOAL_DOCKER_SEED"), 0))}
	for range 500 {
		posted := sent(t, r.docker())
		s, _, err := ToServiceSpec(posted)
		if err != nil {
			t.Fatalf("%s: %v", text(posted), err)
		}
		s.Docker = Posted(posted)
		s = kept(t, s)
		if got := FromServiceSpec(s); !alike(got, posted) {
			t.Fatalf("posted:\n%s\nread:\n%s", text(posted), text(got))
		}
		again, _, err := UpdateServiceSpec(s, sent(t, FromServiceSpec(s)))
		if err != nil || !alike(again, s) {
			t.Fatalf("written back unchanged: %v\nwas:\n%s\nis:\n%s", err, text(s), text(again))
		}
		// What clients get with insertDefaults says in more words what was posted.
		bare := s
		bare.Docker = ""
		again, _, err = UpdateServiceSpec(s, sent(t, FromServiceSpec(bare)))
		if err != nil || !alike(again.Task, s.Task) {
			t.Fatalf("written back with its defaults: %v\nwas:\n%s\nis:\n%s", err, text(s.Task), text(again.Task))
		}

		// What was made natively, and is changed by Docker's client.
		own := kept(t, r.shoal())
		seen := sent(t, FromServiceSpec(own))
		again, _, err = UpdateServiceSpec(own, seen)
		again.Docker = ""
		if err != nil || !alike(again, own) {
			t.Fatalf("written back unchanged: %v\nwas:\n%s\nseen:\n%s\nis:\n%s", err, text(own), text(seen), text(again))
		}
		seen.TaskTemplate.ContainerSpec.Image, seen.Labels = "app:2", map[string]string{"new": "1"}
		seen.TaskTemplate.Networks[0].Aliases = []string{"other"}
		seen.TaskTemplate.ContainerSpec.Env = append(seen.TaskTemplate.ContainerSpec.Env, "MORE=1")
		changed, _, err := UpdateServiceSpec(own, sent(t, seen))
		if err != nil {
			t.Fatal(err)
		}
		want := own.Clone()
		want.Task.Image, want.Labels, want.Networks[0].Aliases = "app:2", map[string]string{"new": "1"}, []string{"other"}
		want.Task.Env, want.Docker = append(want.Task.Env, "MORE=1"), changed.Docker
		if !alike(changed, want) {
			t.Fatalf("changed:\n%s\nwant:\n%s", text(changed), text(want))
		}
		if got := FromServiceSpec(kept(t, changed)); !alike(got, seen) {
			t.Fatalf("read after a change:\n%s\nwant:\n%s", text(got), text(seen))
		}

		// And the other way round: a native change of what Docker's client posted.
		s.Labels, s.Task.Env = map[string]string{"native": "1"}, []string{"N=1"}
		got := FromServiceSpec(s)
		if !alike(got.Labels, s.Labels) || got.TaskTemplate.ContainerSpec.Env[0] != "N=1" || !alike(got.TaskTemplate.ContainerSpec.Mounts, posted.TaskTemplate.ContainerSpec.Mounts) {
			t.Fatalf("after a native change:\n%s\nwas posted as\n%s", text(got), text(posted))
		}
	}
}

// TestSwarmDefaults: what comes by this API is as on a Swarm, but for the order.
func TestSwarmDefaults(t *testing.T) {
	s, warnings, err := ToServiceSpec(swarm.ServiceSpec{Annotations: swarm.Annotations{Name: "db"}, TaskTemplate: swarm.TaskSpec{ContainerSpec: &swarm.ContainerSpec{Image: "db:1"}}})
	if err != nil || len(warnings) > 0 {
		t.Fatal(err, warnings)
	}
	swarmCounts := s.Replicas == 1 && s.Task.Resources.Pids == -1 && s.Update.Parallelism == 1
	if s.NamesOrder(true) || !swarmCounts || s.RestartDelay != 5*time.Second {
		t.Errorf("%s", text(s))
	}
}
