package docker

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/spec"
)

// posted is what 'docker run' sends, with changes on top.
func posted(t *testing.T, changes string) container.CreateRequest {
	t.Helper()
	// docker run -d --name web -p 8080:80 -p 53/udp -v data:/data -v /srv:/srv:ro -e A=1 --network app --network-alias w -m 64m --restart on-failure:3 --tmpfs /run:size=1m nginx:1 nginx -g 'daemon off;'
	const run = `{"Hostname":"","Domainname":"","User":"","AttachStdin":false,"AttachStdout":false,"AttachStderr":false,"ExposedPorts":{"53/udp":{},"80/tcp":{}},"Tty":false,"OpenStdin":false,"StdinOnce":false,"Env":["A=1"],"Cmd":["nginx","-g","daemon off;"],"Image":"nginx:1","Volumes":{},"WorkingDir":"","Entrypoint":null,"OnBuild":null,"Labels":{},
"HostConfig":{"Binds":["data:/data","/srv:/srv:ro"],"ContainerIDFile":"","LogConfig":{"Type":"","Config":{}},"NetworkMode":"app","PortBindings":{"53/udp":[{"HostIp":"","HostPort":""}],"80/tcp":[{"HostIp":"","HostPort":"8080"}]},"RestartPolicy":{"Name":"on-failure","MaximumRetryCount":3},"AutoRemove":false,"VolumeDriver":"","VolumesFrom":null,"ConsoleSize":[40,100],"CapAdd":null,"CapDrop":null,"CgroupnsMode":"","Dns":[],"DnsOptions":[],"DnsSearch":[],"ExtraHosts":null,"GroupAdd":null,"IpcMode":"","Cgroup":"","Links":null,"OomScoreAdj":0,"PidMode":"","Privileged":false,"PublishAllPorts":false,"ReadonlyRootfs":false,"SecurityOpt":null,"Tmpfs":{"/run":"size=1m"},"UTSMode":"","UsernsMode":"","ShmSize":0,"Isolation":"","CpuShares":0,"Memory":67108864,"NanoCpus":0,"CgroupParent":"","BlkioWeight":0,"BlkioWeightDevice":[],"BlkioDeviceReadBps":[],"BlkioDeviceWriteBps":[],"BlkioDeviceReadIOps":[],"BlkioDeviceWriteIOps":[],"CpuPeriod":0,"CpuQuota":0,"CpuRealtimePeriod":0,"CpuRealtimeRuntime":0,"CpusetCpus":"","CpusetMems":"","Devices":[],"DeviceCgroupRules":null,"DeviceRequests":null,"MemoryReservation":0,"MemorySwap":0,"MemorySwappiness":-1,"OomKillDisable":false,"PidsLimit":0,"Ulimits":[],"CpuCount":0,"CpuPercent":0,"IOMaximumIOps":0,"IOMaximumBandwidth":0,"MaskedPaths":null,"ReadonlyPaths":null},
"NetworkingConfig":{"EndpointsConfig":{"app":{"IPAMConfig":null,"Links":null,"Aliases":["w"],"MacAddress":"","DriverOpts":null,"GwPriority":0,"NetworkID":"","EndpointID":"","Gateway":"","IPAddress":"","IPPrefixLen":0,"IPv6Gateway":"","GlobalIPv6Address":"","GlobalIPv6PrefixLen":0,"DNSNames":null}}}}`
	var in container.CreateRequest
	for _, text := range []string{run, changes} {
		if err := json.Unmarshal([]byte(text), &in); err != nil {
			t.Fatal(err)
		}
	}
	return in
}

func TestToRun(t *testing.T) {
	got, warnings, err := ToRun(posted(t, "{}"))
	want := Run{
		Task: spec.TaskSpec{Command: []string{"nginx", "-g", "daemon off;"}, Env: []string{"A=1"}, Restart: "on-failure:3", Expose: []string{"53/udp", "80/tcp"}, Resources: spec.Resources{Memory: 64 << 20, Pids: -1},
			Container: spec.Container{Image: "nginx:1", Mounts: []spec.Mount{
				{Type: spec.MountVolume, Source: "data", Target: "/data"}, {Type: spec.MountBind, Source: "/srv", Target: "/srv", ReadOnly: true, CreateSrc: true}, {Type: spec.MountTmpfs, Target: "/run", Size: 1 << 20}}}},
		Networks: []spec.NetworkAttachment{{Network: "app", Aliases: []string{"w"}}},
		Ports:    []spec.Port{{Target: 53, Protocol: "udp", Mode: spec.PortHost}, {Published: 8080, Target: 80, Protocol: "tcp", Mode: spec.PortHost}},
	}
	text := func(r Run) string { b, _ := json.MarshalIndent(r, "", " "); return string(b) }
	if err != nil || len(warnings) > 0 || text(got) != text(want) {
		t.Errorf("%v %v\n%s\nwant\n%s", err, warnings, text(got), text(want))
	}
	if err := got.Task.Validate(); err != nil {
		t.Error(err)
	}

	for changes, want := range map[string]string{
		`{"HostConfig":{"NetworkMode":"default"},"NetworkingConfig":{"EndpointsConfig":null}}`:                                                 `null`,
		`{"HostConfig":{"NetworkMode":"bridge"},"NetworkingConfig":{"EndpointsConfig":{"app":null,"bridge":{"Aliases":["x"]}}}}`:               `[{"network":"default","aliases":["x"]},{"network":"app"}]`,
		`{"HostConfig":{"NetworkMode":"host"},"NetworkingConfig":{"EndpointsConfig":null}}`:                                                    `[{"network":"host"}]`,
		`{"HostConfig":{"NetworkMode":"z"},"NetworkingConfig":{"EndpointsConfig":{"a":{"IPAMConfig":{"IPv4Address":"10.1.0.9"}},"app":null}}}`: `[{"network":"z"},{"network":"a","addrs":["10.1.0.9"]},{"network":"app"}]`,
		`{"HostConfig":{"NetworkMode":"container:c1"}}`:                                                                                        `null`,
	} {
		in := posted(t, "{}")
		in.NetworkingConfig = nil
		if err := json.Unmarshal([]byte(changes), &in); err != nil {
			t.Fatal(err)
		}
		got, _, err := ToRun(in)
		if b, _ := json.Marshal(got.Networks); err != nil || string(b) != want {
			t.Errorf("%s: %v %s, want %s", changes, err, b, want)
		}
	}
}

func TestToRunRefuses(t *testing.T) {
	for changes, want := range map[string]string{
		`{"HostConfig":{"UTSMode":"container:x"}}`:                               "use --uts host, or omit it: other modes are not supported",
		`{"HostConfig":{"DeviceRequests":[{"Count":-1}]}}`:                       "--gpus) are not supported",
		`{"HostConfig":{"Runtime":"runsc"}}`:                                     "runtime runsc is not supported",
		`{"HostConfig":{"Mounts":[{"Type":"npipe","Source":"a","Target":"b"}]}}`: "mounts of type npipe are not supported",
	} {
		if _, _, err := ToRun(posted(t, changes)); !errors.Is(err, ErrUnsupported) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", changes, err, want)
		}
	}
	for changes, want := range map[string]string{
		`{"HostConfig":{"AutoRemove":true}}`:                               "can't create 'AutoRemove' container with restart policy",
		`{"HostConfig":{"RestartPolicy":{"Name":"often"}}}`:                "unknown policy 'often'",
		`{"HostConfig":{"PortBindings":{"80/tcp":[{"HostPort":"http"}]}}}`: "published port",
		`{"HostConfig":{"Binds":["a:b:c:d"]}}`:                             "a:b:c:d",
	} {
		if _, _, err := ToRun(posted(t, changes)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", changes, err, want)
		}
	}
	if _, _, err := ToRun(container.CreateRequest{}); err == nil {
		t.Error("there is nothing to run")
	}
	in := posted(t, `{"HostConfig":{"BlkioWeight":100,"LogConfig":{"Type":"gelf"}}}`)
	if _, warnings, err := ToRun(in); err != nil || len(warnings) != 2 {
		t.Errorf("%v %q", err, warnings)
	}
}

// TestWithImage: what a container has of its image, in Docker's order.
func TestWithImage(t *testing.T) {
	image := container.Config{Entrypoint: []string{"/init"}, Cmd: []string{"run"}, Env: []string{"PATH=/bin", "A=0"}, WorkingDir: "/srv", User: "7", Labels: map[string]string{"a": "0", "b": "1"}}
	got := WithImage(container.Config{Env: []string{"A=1", "B"}, Labels: map[string]string{"a": "1"}, User: "8"}, image)
	if !reflect.DeepEqual(got.Env, []string{"A=1", "B", "PATH=/bin"}) || got.Entrypoint[0] != "/init" || got.Cmd[0] != "run" || got.User != "8" || got.WorkingDir != "/srv" || got.Labels["a"] != "1" || got.Labels["b"] != "1" {
		t.Errorf("%+v", got)
	}
	if got := WithImage(container.Config{Cmd: []string{"x"}}, image); got.Entrypoint[0] != "/init" || got.Cmd[0] != "x" {
		t.Errorf("another command: %+v", got)
	}
	if got := WithImage(container.Config{Entrypoint: []string{"sh"}}, image); got.Cmd != nil {
		t.Errorf("another entrypoint: %+v", got)
	}
}
