package docker

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"text/template"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

// fullTask is the spec of a task with all settings.
const fullTask = `{"command": ["a", "b"], "env": ["A=1"], "dir": "/d", "user": "u", "hostname": "h",
	"labels": {"t": "1"}, "stopSignal": "SIGINT", "stopGraceMs": 3000, "dns": ["10.0.0.53"], "dnsSearch": ["s.test"],
	"dnsOptions": ["ndots:2"], "extraHosts": ["db:10.0.0.9"], "links": ["db:x"], "expose": ["81/tcp"], "stdin": true,
	"tty": true, "log": {"driver": "local", "size": 2000000, "files": 3},
	"health": {"command": "true", "intervalMs": 1000, "timeoutMs": 2000, "startPeriodMs": 3000, "startIntervalMs": 4000,
		"retries": 5},
	"secrets": [{"id": "s1", "name": "pw"}], "configs": [{"id": "c1", "name": "site", "target": "x", "mode": 256}],
	"resources": {"nanoCpus": 500000000, "memory": 67108864, "memorySwap": 134217728, "memoryLow": 8388608, "pids": -1,
		"cpuShares": 9, "cpusetCpus": "0", "oomScoreAdj": 7, "reserveNanoCpus": 100000000, "reserveMemory": 16777216},
	"container": {"image": "box:1", "entrypoint": ["e"], "readOnly": true, "privileged": true, "capAdd": ["NET_ADMIN"],
		"capDrop": ["ALL"], "securityOpt": ["no-new-privileges"], "devices": ["/dev/fuse"], "shmSize": 1048576,
		"ulimits": ["nofile=10:20"], "sysctls": {"net.core.somaxconn": "9"}, "groups": ["g"], "init": true,
		"mounts": [{"type": "volume", "source": "data", "target": "/v", "noCopy": true},
			{"type": "bind", "source": "/s", "target": "/b", "readOnly": true},
			{"type": "tmpfs", "target": "/t", "mode": 448}]}}`

const fullSpec = `{"name": "web", "labels": {"l": "1"}, "replicas": 3, "endpointMode": "vip", "task": ` + fullTask + `,
	"networks": [{"network": "n1", "aliases": ["w"]}], "constraints": ["node.role==worker"], "restartDelayMs": 2000,
	"restartMax": 4, "restartWindowMs": 9000, "restartCondition": "on-failure", "forceUpdate": 2, "maxPerNode": 2,
	"spread": ["node.labels.zone"], "platforms": ["linux/amd64"], "ports": ` + fullPorts + `,
	"update": {"parallelism": 2, "delayMs": 1000, "maxFailureRatio": 0.123456789, "order": "stop-first"},
	"rollback": {"monitorMs": 7000, "maxFailureRatio": 0.1, "failureAction": "continue"}}`

const fullPorts = `[{"published": 8080, "target": 80, "protocol": "tcp", "mode": "ingress"},
	{"published": 53, "target": 53, "protocol": "udp", "mode": "local"}]`

func message[M proto.Message](t *testing.T, into M, text string) M {
	t.Helper()
	if err := protojson.Unmarshal([]byte(text), into); err != nil {
		t.Fatal(err)
	}
	return into
}

// views returns the views of objects with all settings, and with none.
func views(t *testing.T) Object {
	t.Helper()
	out := Object{}
	add := func(name string) func(Object, error) {
		return func(view Object, err error) {
			if out[name] = view; err != nil {
				t.Fatalf("%s: %v", name, err)
			}
		}
	}
	net := message(t, &shoalv1.Network{}, `{"id": "n1", "name": "app", "driver": "overlay", "mtu": 1400,
		"subnets": ["10.0.1.0/24", "fd00::/64"], "gateways": ["10.0.1.1"], "ipRanges": ["10.0.1.0/25"], "createdMs": 1500,
		"labels": {"a": "b"}, "options": {"encrypted": ""}, "internal": true, "unattachable": true}`)
	for name, text := range map[string]string{
		"service": `{"id": "v1", "version": 7, "createdMs": 1500, "running": 2, "desired": 3, "spec": ` + fullSpec + `,
			"ports": ` + fullPorts + `, "vips": [{"network": "n1", "addrs": ["10.0.1.2", "fd00::2"]}],
			"previousSpec": {"name": "web", "endpointMode": "dnsrr", "task": {"command": ["x"], "health": {"disabled": true}}},
			"updateStatus": {"state": "updating", "startedAtMs": 2500, "message": "m"}}`,
		"global": `{"id": "v2", "spec": {"name": "g", "mode": "global", "endpointMode": "vip",
			"task": {"command": ["x"], "secrets": [{"id": "s1", "name": "pw"}]}}}`,
		"job":       `{"id": "v3", "desired": 1, "spec": {"name": "j", "mode": "replicated-job", "replicas": 4}}`,
		"globalJob": `{"id": "v4", "spec": {"name": "k", "mode": "global-job"}}`,
	} {
		add(name)(ServiceView(message(t, &shoalv1.Service{}, text), []*shoalv1.Network{net}))
	}
	var tasks []*shoalv1.Task
	for name, text := range map[string]string{
		"replica": `{"id": "t1", "name": "web.1.t1", "service": "v1", "slot": 1, "node": "m1", "desired": "running",
			"version": 4, "createdMs": 1500, "spec": ` + fullTask + `, "ports": ` + fullPorts + `,
			"status": {"state": "stopping", "pid": 42, "atMs": 2500, "health": "healthy", "message": "m"},
			"attachments": [{"network": "n1", "addrs": ["10.0.1.3", "fd00::3"], "aliases": ["w"]}]}`,
		"lost": `{"id": "t2", "name": "x", "desired": "shutdown", "createdMs": 1500,
			"spec": {"command": ["x"], "restart": "on-failure:2"}, "status": {"state": "lost", "pid": -1, "exitCode": 3}}`,
	} {
		task := message(t, &shoalv1.Task{}, text)
		tasks = append(tasks, task)
		add(name)(TaskView(task, client.Names{"m1": "node1"}, client.Names{"n1": "app"}))
	}
	add("network")(NetworkView(net, tasks))
	add("bridge")(NetworkView(&shoalv1.Network{Id: "n2", Name: "b", Driver: "bridge"}, tasks))
	add("manager")(NodeView(message(t, &shoalv1.NodeInfo{}, `{"id": "m1", "name": "node1", "role": "manager", "version": 3,
		"availability": "active", "status": "ready", "addr": "192.0.2.1", "controlPort": 2377, "platform": "linux/amd64",
		"leader": true, "labels": {"a": "b"}, "engineLabels": {"c": "d"}, "build": "1", "nanoCpus": 2, "memory": 3}`)))
	add("worker")(NodeView(&shoalv1.NodeInfo{Id: "w1", Name: "node2", Role: "worker", Status: "joining"}))
	return out
}

// lacks returns the fields of want that got doesn't have with the same value.
func lacks(path string, want, got any) (out []string) {
	switch want := want.(type) {
	case map[string]any:
		if got, ok := got.(map[string]any); ok && (len(want) > 0 || len(got) == 0) {
			for k, v := range want {
				if _, ok := got[k]; !ok {
					out = append(out, path+"."+k+" is missing")
					continue
				}
				out = append(out, lacks(path+"."+k, v, got[k])...)
			}
			return out
		}
	case []any:
		if got, ok := got.([]any); ok && len(got) == len(want) {
			for i := range want {
				out = append(out, lacks(fmt.Sprint(path, ".", i), want[i], got[i])...)
			}
			return out
		}
	}
	if !reflect.DeepEqual(want, got) {
		out = append(out, fmt.Sprintf("%s is %#v, want %#v", path, got, want))
	}
	return out
}

// TestViewsKeepTheirFields compares with the views of a released version, which scripts may rely on.
func TestViewsKeepTheirFields(t *testing.T) {
	now, err := json.Marshal(views(t))
	if err != nil {
		t.Fatal(err)
	}
	released, err := os.ReadFile("testdata/views.json")
	if err != nil {
		t.Fatal(err)
	}
	var want, got any
	if err := json.Unmarshal(released, &want); err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(now, &got); err != nil {
		t.Fatal(err)
	}
	for _, difference := range lacks("", want, got) {
		t.Error(difference)
	}
}

func TestViewsInTemplates(t *testing.T) {
	all := views(t)
	const container = ".service.Spec.TaskTemplate.ContainerSpec"
	for format, want := range map[string]string{
		"{{json " + container + ".Ulimits}}":                          `[{"Hard":20,"Name":"nofile","Soft":10}]`,
		"{{" + container + ".Privileges.NoNewPrivileges}}":            "true",
		"{{" + container + ".OomScoreAdj}}":                           "7",
		"{{" + container + ".Healthcheck.StartInterval}}":             "4000000000",
		"{{(index " + container + ".Mounts 0).VolumeOptions.NoCopy}}": "true",
		"{{(index " + container + ".Secrets 0).File.Mode}}":           "292",
		"{{" + container + ".DNSConfig.Nameservers}}":                 "[10.0.0.53]",
		"{{json .service.Spec.TaskTemplate.Placement.Platforms}}":     `[{"Architecture":"amd64","OS":"linux"}]`,
		"{{upper .service.Spec.EndpointSpec.Mode}}":                   "VIP",
		"{{eq .service.Spec.Mode.Replicated.Replicas 3}}":             "true",
		"{{json .service.Spec.Mode}} {{json .global.Spec.Mode}}":      `{"Replicated":{"Replicas":3}} {"Global":{}}`,
		"{{json .global.Spec.TaskTemplate.ContainerSpec.Privileges}}": "null",
		"{{.replica.Spec.ContainerSpec.OomScoreAdj}}":                 "7",
		"{{(index .replica.Mounts 0).Destination}}":                   "/v",
		"{{json .replica.HostConfig.Ulimits}}":                        `[{"Hard":20,"Name":"nofile","Soft":10}]`,
		"{{.replica.HostConfig.Init}} {{.replica.HostConfig.Dns}}":    "true [10.0.0.53]",
		"{{(index .replica.HostConfig.Devices 0).PathInContainer}}":   "/dev/fuse",
		`{{json (index .replica.NetworkSettings.Ports "80/tcp")}}`:    `[{"HostIp":"0.0.0.0","HostPort":"8080"}]`,
		"{{if .worker.ManagerStatus}}manager{{else}}worker{{end}}":    "worker",
	} {
		var got strings.Builder
		asJSON := func(v any) (string, error) { b, err := json.Marshal(v); return string(b), err }
		funcs := template.FuncMap{"json": asJSON, "upper": strings.ToUpper}
		err := template.Must(template.New("").Funcs(funcs).Option("missingkey=error").Parse(format)).Execute(&got, all)
		if err != nil || got.String() != want {
			t.Errorf("%s: %q, %v; want %q", format, got.String(), err, want)
		}
	}
}
