package stack

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/moby/moby/api/types/mount"
	"github.com/moby/moby/api/types/swarm"
	"pgregory.net/rapid"
)

// values are the values that generated files give the keys of a service. A key with a dot is below another key.
// A value that begins with + is an item of a list.
var values = map[string][]string{
	"command": {`prog --match a|b --port 80`, `--url http://db/?a=1&b=2 --requirepass secret`, `a;b (z) <x >y`,
		`'sh -c "echo $$HOME ${SET}"'`, `[a, "b c", ""]`, `""`, `[]`, `"a #b"`, `'a\ b ''c d'''`, "'`x`'"},
	"entrypoint": {`/bin/sh -c`, `[/init]`, `a && b`},
	"environment": {`+A=1`, `+A=`, `+A`, `+SET`, `+"A = b"`, `+B=${UNSET:-x=y}`, `+D=$$x`,
		`+"F=${EMPTY-z}${EMPTY:-z}"`, `{A: 1.1, B: null, C: 16}`, `{A: "", D: "yes"}`},
	"env_file": {`a.env`, `+b.env`, `+./a.env`},
	"labels":   {`+a=b`, `+a`, `+c=d=e`, `{a: 1, b: null}`, `{a: ""}`},
	"sysctls":  {`+net.core.somaxconn=1024`, `{net.core.somaxconn: 5, b: x}`},
	"extra_hosts": {`+"b:10.0.0.2"`, `+a=10.0.0.1`, `+"c:[::1]"`, `+"d:::2"`,
		`{z: 1.1.1.1, z1: "::1"}`},
	"dns":        {`8.8.8.8`, `+1.1.1.1`, `+"::1"`, `+"$UNSET"`},
	"dns_search": {`example.com`, `+a.example`},
	"cap_add":    {`+NET_ADMIN`, `+all`, `+cap_chown`},
	"cap_drop":   {`+ALL`, `+CHOWN`, `+net_admin`},
	"ports": {`+80`, `+"8080:80"`, `+"8080:81"`, `+"53:53/udp"`, `+"53:53"`, `+"8000-8002:80"`, `+"90-92:90-92/UDP"`,
		`+"99-101"`, `+"127.0.0.1:81:80"`, `+"${PORT}:80"`, `+{target: 80, published: 8080, mode: host}`,
		`+{target: 53, published: "${PORT}", protocol: udp}`, `+{target: 9}`},
	"volumes": {`+"data:/d/"`, `+"data:/d:ro,nocopy"`, `+"./x/../y/:/y:rshared"`, `+"~/h:/h:z"`, `+/anonymous`,
		`+"/a//b/:/d"`, `+"other:/o"`, `+"C:\\x:/w"`, `+{type: tmpfs, target: /tmp, tmpfs: {size: 1000}}`,
		`+{type: bind, source: x, target: /y, read_only: "${YES}", bind: {}}`,
		`+{type: volume, source: data, target: /s, volume: {subpath: a}, consistency: cached}`},
	"secrets": {`+key`, `+other`, `+{source: key, target: /k, mode: 0400, uid: "1"}`, `+{source: key, target: two}`},
	"configs": {`+key`, `+{source: key, target: /c, gid: "2", mode: 0}`, `+other`},
	"networks": {`+front`, `+default`, `+other`, `{front: {aliases: [dev]}}`,
		`{front: {aliases: [prod]}, other: null}`, `{front: null}`},
	"ulimits": {`{nofile: 100}`, `{nofile: {soft: 1, hard: 2}, core: 0}`, `{memlock: -1, nofile: "${PORT}"}`},
	"logging": {`{driver: json-file, options: {max-size: 1m}}`, `{options: {max-file: 3}}`, `{driver: syslog}`,
		`{driver: json-file}`, `{}`},
	"healthcheck.test":     {`curl a || exit 1`, `[CMD, a]`, `[NONE]`},
	"healthcheck.interval": {`1m30s`, `0s`, `1500us`},
	"healthcheck.retries":  {`0`, `3`, `"${PORT}"`},
	"restart":              {`always`, `on-failure:3`, `unless-stopped`},
	"read_only":            {`true`, `false`, `"${YES}"`},
	"init":                 {`true`, `false`},
	"tty":                  {`true`, `false`},
	"user":                 {`"1:2"`, `""`},
	"hostname":             {`"{{.Node.Hostname}}"`, `${COMPOSE_PROJECT_NAME}`},
	"working_dir":          {`/w/`, `rel`},
	"stop_grace_period":    {`0s`, `1h2m`},
	"stop_signal":          {`SIGINT`},
	"depends_on":           {`+a`, `+b`, `+missing`},
	"privileged":           {`true`},
	"tmpfs":                {`/run`},
	"devices":              {`+/dev/a`},
	"shm_size":             {`64m`},
	"build":                {`.`, `{context: ., args: ["$UNSET"], more: 1}`},
	"cgroupns_mode":        {`host`},
	"x-note":               {`[a]`, `{a: b}`},
	"deploy.replicas":      {`0`, `2`, `"${PORT}"`},
	"deploy.mode":          {`replicated`, `replicated-job`},
	"deploy.labels":        {`+a=b`, `{c: 1}`},
	"deploy.endpoint_mode": {`dnsrr`, `VIP`},
	"deploy.resources": {`{limits: {cpus: "0.333333333", memory: 1.5G}}`,
		`{limits: {pids: 5}, reservations: {cpus: "0.001"}}`,
		`{reservations: {memory: 20MB}}`},
	"deploy.placement": {`{constraints: [node.role == manager]}`,
		`{preferences: [{spread: node.id}], max_replicas_per_node: 1}`,
		`{constraints: [node.labels.a!=b], max_replicas_per_node: 0}`},
	"deploy.restart_policy": {`{condition: none, delay: 0s}`, `{condition: any, max_attempts: 0, window: 2m}`,
		`{condition: on-failure, max_attempts: 3, delay: 1s}`},
	"deploy.update_config": {`{}`, `{parallelism: 0, order: start-first}`,
		`{parallelism: 2, delay: 5s, max_failure_ratio: 0.1}`},
	"deploy.rollback_config": {`{failure_action: rollback}`, `{monitor: 1s}`},
}

// definitions are the values that generated files give networks, volumes, secrets and configs.
var definitions = []struct {
	section       string
	names, values []string
}{
	{"networks", []string{"front", "other", "default"}, []string{`null`, `{name: named}`, `{external: true}`,
		`{external: {name: host}}`, `{driver_opts: {encrypted: "", mtu: 1400}, attachable: true, labels: [a]}`,
		`{ipam: {driver: default, config: [{subnet: 10.5.1.1/24}]}, internal: "${YES}"}`}},
	{"volumes", []string{"data", "other"}, []string{`null`, `{name: named}`, `{external: true}`, `{external: {name: x}}`,
		`{driver_opts: {type: tmpfs, device: tmpfs}}`, `{driver_opts: {}}`, `{labels: {a: 1}, external: false}`,
		`{driver: local, driver_opts: {type: none, o: bind, device: /x}}`}},
	{"secrets", []string{"key", "other"}, []string{`{file: a.env}`, `{external: true, file: none}`,
		`{file: ./b.env, name: "n-${PORT}", labels: [a=b]}`, `{external: {name: x}}`}},
	{"configs", []string{"key", "other"}, []string{`{file: a.env, template_driver: golang}`, `{external: true, name: c}`}},
}

// drawValue returns one of some values, or a list of their items.
func drawValue(t *rapid.T, key string) string {
	v := rapid.SampledFrom(values[key]).Draw(t, key)
	if !strings.HasPrefix(v, "+") {
		return v
	}
	items := slices.DeleteFunc(slices.Clone(values[key]), func(v string) bool { return !strings.HasPrefix(v, "+") })
	list := ""
	for _, item := range rapid.SliceOfNDistinct(rapid.SampledFrom(items), 1, 4, rapid.ID).Draw(t, key) {
		list += "\n      - " + item[1:]
	}
	return list
}

// drawFile returns a stack file with some of the keys. The first file defines all that the services need.
func drawFile(t *rapid.T, keys []string, first bool) string {
	text := "services:\n"
	for _, name := range []string{"a", "b"} {
		text += "  " + name + ":\n    x-name: " + name + "\n"
		if first || rapid.Bool().Draw(t, "image") {
			text += "    image: " + rapid.SampledFrom([]string{"nginx", "r.example/a:${PORT}"}).Draw(t, "image") + "\n"
		}
		above := ""
		for _, key := range keys {
			if rapid.IntRange(0, 3).Draw(t, "omit") == 3 {
				continue
			}
			parent, child, nested := strings.Cut(key, ".")
			if nested && parent != above {
				text += "    " + parent + ":\n"
			}
			if above = parent; nested {
				text += "      " + child + ": " + drawValue(t, key) + "\n"
			} else {
				text += "    " + key + ": " + drawValue(t, key) + "\n"
			}
		}
	}
	for _, d := range definitions {
		var all []string
		for _, name := range d.names {
			if first {
				value := rapid.SampledFrom(d.values).Draw(t, d.section)
				value = strings.NewReplacer("named", "named"+name, "host", "host"+name[1:], "n-", name).Replace(value)
				all = append(all, name+": "+strings.Replace(value, "hostront", "host", 1))
			}
		}
		text += d.section + ": {" + strings.Join(all, ", ") + "}\n"
	}
	return text
}

// lostByDocker are the keys of which Docker's loader drops values when it merges files. TestLinesAreObeyed has these.
var lostByDocker = []string{
	"command", "configs", "deploy.placement", "deploy.restart_policy", "deploy.update_config", "healthcheck.test", "networks",
	"ports", "read_only", "secrets", "tty", "init", "user", "healthcheck.interval", "stop_grace_period", "logging",
	"environment", "env_file", "labels", "healthcheck.retries",
}

// TestAsDockersLoader generates stack files with overrides. Both loaders have to make the same of them, and so
// has the output of 'stack config'. -rapid.seed and -rapid.checks try other files.
func TestAsDockersLoader(t *testing.T) {
	if seed := flag.Lookup("rapid.seed").Value; seed.String() == "0" {
		if err := seed.Set("1"); err != nil {
			t.Fatal(err)
		}
	}
	env := map[string]string{"SET": "value", "EMPTY": "", "PORT": "8080", "YES": "yes", "HOME": "/home/u",
		"COMPOSE_PROJECT_NAME": "project"}
	t.Setenv("SET", env["SET"]) // Docker's loader reads env_file with the variables of the process
	dir := written(t, map[string]string{"a.env": "A=file\n# no\nQ=\"$x\" \nSET\nNOT_SET\n", "b.env": "A=\r\nB=b"})
	compared, refused := 0, 0
	rapid.Check(t, func(t *rapid.T) {
		all := rapid.SampledFrom(slices.Sorted(maps.Keys(values)))
		keys := slices.Sorted(slices.Values(rapid.SliceOfNDistinct(all, 8, 20, rapid.ID).Draw(t, "keys")))
		o := Options{Env: env}
		count := rapid.IntRange(1, 3).Draw(t, "files")
		keys = slices.DeleteFunc(keys, func(key string) bool { return count > 1 && slices.Contains(lostByDocker, key) })
		for i := range count {
			path, text := filepath.Join(dir, strconv.Itoa(i)+".yml"), drawFile(t, keys, i == 0)
			t.Log(text)
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			o.Files = append(o.Files, path)
		}
		want, err := byDocker(t.Context(), o)
		if err != nil {
			refused++
			return
		}
		compared++
		got, err := byShoal(t.Context(), o)
		for _, p := range []posted{got, want} {
			withoutRepeats(p)
		}
		if g, w := got.text(), want.text(); err != nil || g != w {
			t.Fatalf("%v\n%s", err, firstDifference(g, w))
		}
		if slices.ContainsFunc(want.Services, hasClash) {
			return // no cluster accepts it
		}
		f, err := Load(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		config, err := f.Config()
		if err != nil {
			t.Fatal(err)
		}
		got, err = byShoal(t.Context(), Options{Files: []string{"-"}, Stdin: strings.NewReader(string(config))})
		withoutRepeats(got)
		if g, w := got.text(), want.text(); err != nil || g != w {
			t.Fatalf("%s\nis read differently: %v\n%s", config, err, firstDifference(g, w))
		}
	})
	if t.Logf("compared %d stacks; Docker refuses %d", compared, refused); compared < 2*refused {
		t.Error("too few of the generated stacks are valid")
	}
}

// withoutRepeats sorts the lists that the loaders merge in other orders, and removes the items that merging has repeated.
func withoutRepeats(p posted) {
	for _, s := range p.Services {
		c := s.TaskTemplate.ContainerSpec
		slices.Sort(c.Hosts)
		slices.Reverse(c.Mounts) // the last one at a target counts
		slices.SortStableFunc(c.Mounts, func(a, b mount.Mount) int { return cmp.Compare(a.Target, b.Target) })
		c.Hosts, c.Mounts = slices.Compact(c.Hosts), slices.CompactFunc(c.Mounts, func(a, b mount.Mount) bool { return a.Target == b.Target })
		if d := s.TaskTemplate.ContainerSpec.DNSConfig; d != nil {
			slices.SortFunc(d.Nameservers, netip.Addr.Compare)
			slices.Sort(d.Search)
			d.Nameservers, d.Search = slices.Compact(d.Nameservers), slices.Compact(d.Search)
		}
	}
}

// hasClash reports whether a service publishes a port twice, or has two mounts at one target.
func hasClash(s swarm.ServiceSpec) bool {
	var all []string
	for _, p := range s.EndpointSpec.Ports {
		if p.PublishedPort != 0 {
			all = append(all, fmt.Sprint(p.PublishedPort, cmp.Or(p.Protocol, "tcp")))
		}
	}
	for _, m := range s.TaskTemplate.ContainerSpec.Mounts {
		all = append(all, m.Target)
	}
	slices.Sort(all)
	return len(slices.Compact(all)) < len(all)
}
