package differential

import "slices"

// Image is the image of all containers. It has busybox as /bin/busybox and /bin/sh.
const Image = "same:1"

// The names of a sequence's objects. None is a hexadecimal number, which dockerd would take for the start of an ID.
var (
	containers = []string{"ctr1", "ctr2", "ctr3"}
	networks   = []string{"net1", "net2"}
	volumes    = []string{"vol1", "vol2"}
	tags       = []string{"other:1", "same:2"}
)

// verb is a kind of call.
type verb struct {
	name    string
	weight  int
	objects [][]string // the names that each object may have
	// request is the method, the path and the body. $1 and $2 stand for the objects.
	request string
	// options are parts of the body in JSON, or of the query.
	options map[string]string
	most    int // options in one call
	// special takes the place of a plain request.
	special func(r *run, c Call, q request)
}

func verbNamed(name string) (verb, bool) {
	if i := slices.IndexFunc(verbs, func(v verb) bool { return v.name == name }); i >= 0 {
		return verbs[i], true
	}
	return verb{}, false
}

// lasting is a program that runs until it gets SIGTERM. Its first line tells that it will take the signal.
const lasting = `"trap 'exit 7' TERM; echo up; while :; do busybox sleep 0.05; done"`

var (
	container = [][]string{containers}
	network   = [][]string{networks}
	volume    = [][]string{volumes}
)

var verbs = []verb{
	{name: "create", weight: 8, objects: container, options: createOptions, most: 7, special: (*run).create,
		request: `POST /containers/create?name=$1 {"Image":"` + Image + `",` +
			`"Cmd":["sh","-c",` + lasting + `],"HostConfig":{}}`},
	{name: "recreate", weight: 3, objects: [][]string{containers, {"ctr3", "ctr2"}}, special: (*run).recreate,
		request: "POST /containers/create?name=$2"},
	{name: "start", weight: 12, objects: container, request: "POST /containers/$1/start", special: (*run).start},
	{name: "stop", weight: 4, objects: container, request: "POST /containers/$1/stop?t=20"},
	{name: "restart", weight: 3, objects: container, request: "POST /containers/$1/restart?t=20", special: (*run).start},
	{name: "kill", weight: 3, objects: container, request: "POST /containers/$1/kill", most: 1,
		options: map[string]string{"signal=9": "signal=9", "signal=unknown": "signal=NOSUCH"}},
	{name: "pause", weight: 2, objects: container, request: "POST /containers/$1/pause"},
	{name: "unpause", weight: 2, objects: container, request: "POST /containers/$1/unpause"},
	{name: "remove", weight: 4, objects: container, request: "DELETE /containers/$1", most: 2,
		options: map[string]string{"force": "force=1", "volumes": "v=1"}},
	{name: "rename", weight: 2, objects: [][]string{containers, containers}, request: "POST /containers/$1/rename?name=$2"},
	{name: "update", weight: 2, objects: container, request: "POST /containers/$1/update {}", most: 2,
		options: map[string]string{
			"memory": `{"Memory":100663296,"MemorySwap":201326592}`, "shares": `{"CpuShares":256}`,
			"pids": `{"PidsLimit":80}`,
		}},
	{name: "wait", weight: 2, objects: container, request: "POST /containers/$1/wait", special: (*run).wait},
	{name: "exec", weight: 3, objects: container, special: (*run).exec, most: 3,
		request: `POST /containers/$1/exec {"AttachStdout":true,"AttachStderr":true,` +
			`"Cmd":["sh","-c","echo $A $B $PWD; busybox id -u; busybox cat /tmp/copy 2>&1; exit 2"]}`,
		options: map[string]string{"env": `{"Env":["B=exec"]}`, "dir": `{"WorkingDir":"/etc"}`, "user": `{"User":"web"}`}},
	{name: "logs", weight: 2, objects: container, request: "GET /containers/$1/logs?stdout=1&stderr=1", most: 1,
		options: map[string]string{"tail": "tail=1"}, special: (*run).logs},
	{name: "copy-in", weight: 2, objects: container, request: "PUT /containers/$1/archive?path=/tmp",
		special: (*run).copyIn},
	{name: "copy-out", weight: 2, objects: container, request: "GET /containers/$1/archive?path=/tmp/copy",
		special: (*run).copyOut},
	{name: "list", weight: 8, request: "GET /containers/json", most: 3, options: listOptions, special: (*run).list},
	{name: "prune", weight: 1, request: "POST /containers/prune", most: 1, options: pruneOptions, special: (*run).prune},

	{name: "network-create", weight: 2, objects: network, most: 2,
		request: `POST /networks/create {"Name":"$1","CheckDuplicate":true}`,
		options: map[string]string{"label": `{"Labels":{"tier":"a"}}`}},
	{name: "network-remove", weight: 1, objects: network, request: "DELETE /networks/$1", special: (*run).networkRemove},
	{name: "connect", weight: 4, objects: [][]string{networks, containers}, most: 1, special: (*run).connect,
		request: `POST /networks/$1/connect {"Container":"$2"}`,
		options: map[string]string{"alias": `{"EndpointConfig":{"Aliases":["also"]}}`}},
	{name: "disconnect", weight: 2, objects: [][]string{networks, containers},
		request: `POST /networks/$1/disconnect {"Container":"$2"}`},
	{name: "network-list", weight: 1, request: "GET /networks", most: 2, special: (*run).list,
		options: map[string]string{
			"label": filter("label", "tier=a"), "name": filter("name", "1"), "type=custom": filter("type", "custom"),
			"driver": filter("driver", "bridge"), "unknown": filter("colour", "red"),
		}},

	{name: "volume-create", weight: 2, objects: volume, request: `POST /volumes/create {"Name":"$1"}`, most: 1,
		options: map[string]string{"label": `{"Labels":{"tier":"a"}}`}},
	{name: "volume-remove", weight: 2, objects: volume, request: "DELETE /volumes/$1", most: 1,
		options: map[string]string{"force": "force=1"}},
	{name: "volume-list", weight: 2, request: "GET /volumes", most: 2, special: (*run).list,
		options: map[string]string{
			"dangling=true": filter("dangling", "true"), "dangling=false": filter("dangling", "false"),
			"label": filter("label", "tier"), "name": filter("name", "vol1"), "driver": filter("driver", "local"),
			"unknown": filter("colour", "red"),
		}},
	{name: "volume-prune", weight: 1, request: "POST /volumes/prune", most: 1, special: (*run).prune,
		options: map[string]string{"label": filter("label", "tier=a"), "label!": filter("label!", "tier")}},

	{name: "tag", weight: 1, objects: [][]string{tags}, request: "POST /images/" + Image + "/tag?repo=$1"},
	{name: "untag", weight: 1, objects: [][]string{tags}, request: "DELETE /images/$1"},
	{name: "image-list", weight: 1, request: "GET /images/json", most: 1, special: (*run).list,
		options: map[string]string{
			"reference": filter("reference", "same"), "dangling": filter("dangling", "true"),
			"unknown": filter("colour", "red"),
		}},
}

// filter returns an option that adds a filter to the query.
func filter(key, value string) string { return "filter:" + key + "=" + value }

func host(fields string) string { return `{"HostConfig":{` + fields + `}}` }

var createOptions = map[string]string{
	"program=ends":    `{"Cmd":["sh","-c","echo up; exit 0"]}`,
	"program=fails":   `{"Cmd":["sh","-c","echo up; exit 3"]}`,
	"program=missing": `{"Cmd":["nosuch"]}`,
	"program=kept":    host(`"RestartPolicy":{"Name":"unless-stopped"}`),
	"program=gone":    host(`"AutoRemove":true`),
	"label=a":         `{"Labels":{"tier":"a"}}`,
	"label=b":         `{"Labels":{"tier":"b","empty":""}}`,
	"env":             `{"Env":["A=1","B=two words"]}`,
	"user":            `{"User":"1000"}`,
	"dir":             `{"WorkingDir":"/data"}`,
	"hostname":        `{"Hostname":"box"}`,
	"stdin":           `{"OpenStdin":true}`,
	"stop":            `{"StopSignal":"SIGTERM","StopTimeout":15}`,
	"expose":          `{"ExposedPorts":{"81/udp":{}}}`,
	"anonymous":       `{"Volumes":{"/own":{}}}`,
	"network=none":    host(`"NetworkMode":"none"`),
	"network=net1":    host(`"NetworkMode":"net1"`),
	"network=port":    published(`"HostPort":"18080"`),
	"network=local":   published(`"HostIp":"127.0.0.1","HostPort":"18081"`),
	"volume=bind":     host(`"Binds":["vol1:/data"]`),
	"volume=readonly": host(`"Binds":["vol1:/data:ro"]`),
	"volume=mount":    host(`"Mounts":[{"Type":"volume","Source":"vol2","Target":"/data"}]`),
	"tmpfs":           host(`"Tmpfs":{"/scratch":"size=1m"}`),
	"memory":          host(`"Memory":67108864,"MemoryReservation":33554432`),
	"cpu":             host(`"CpuShares":512,"CpusetCpus":"0"`),
	"ulimit":          host(`"Ulimits":[{"Name":"nofile","Soft":500,"Hard":600}]`),
	"dns":             host(`"Dns":["127.0.0.9"],"DnsSearch":["example.test"],"ExtraHosts":["far:127.0.0.8"]`),
	"groups":          host(`"GroupAdd":["2000"]`),
	"caps":            host(`"CapAdd":["NET_ADMIN"],"CapDrop":["MKNOD"]`),
	"log=none":        host(`"LogConfig":{"Type":"none"}`),
	"log=sized":       host(`"LogConfig":{"Type":"json-file","Config":{"max-size":"1m"}}`),
}

func published(binding string) string {
	return `{"ExposedPorts":{"80/tcp":{}},"HostConfig":{"PortBindings":{"80/tcp":[{` + binding + `}]}}}`
}

var listOptions = map[string]string{
	"all": "all=1", "all=true": "all=true", "all=yes": "all=yes", "limit": "limit=2",
	"status=exited": filter("status", "exited"), "status=created": filter("status", "created"),
	"status=paused": filter("status", "paused"), "status=wrong": filter("status", "asleep"),
	"exited=0": filter("exited", "0"), "exited=3": filter("exited", "3"), "exited=137": filter("exited", "137"),
	"label=key": filter("label", "tier"), "label=value": filter("label", "tier=a"),
	"label=empty": filter("label", "empty="),
	"name=part":   filter("name", "1"), "name=whole": filter("name", "^ctr2$"), "network": filter("network", "net1"),
	"volume=name": filter("volume", "vol1"), "volume=path": filter("volume", "/data"),
	"order=before": filter("before", "ctr2"), "order=since": filter("since", "ctr1"),
	"ancestor": filter("ancestor", Image), "health": filter("health", "none"), "task": filter("is-task", "false"),
	"unknown": filter("colour", "red"),
}

var pruneOptions = map[string]string{
	"label": filter("label", "tier=a"), "label!": filter("label!", "tier=a"), "until": filter("until", "1h"),
	"unknown": filter("colour", "red"),
}
