package stack

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// web returns a stack file whose service web has some more keys, in YAML's flow style, in line 2.
func web(keys string) string { return "services:\n  web: {image: nginx, " + keys + "}\n" }

// result is what a folder of files deploys.
type result struct {
	*Objects
	specs    map[string]spec.ServiceSpec // by the names in the file
	web      spec.ServiceSpec
	warnings string
}

// deployed reads shop.yml and, if there is one, more.yml. It checks the services as a deploy does.
func deployed(t *testing.T, files, env map[string]string) (result, error) {
	t.Helper()
	t.Chdir(written(t, files))
	o := Options{Files: []string{"shop.yml"}, Env: env}
	if files["more.yml"] != "" {
		o.Files = append(o.Files, "more.yml")
	}
	f, err := Load(t.Context(), o)
	if err != nil {
		return result{}, err
	}
	r := result{specs: map[string]spec.ServiceSpec{}}
	if r.Objects, err = f.Objects("shop"); err != nil {
		return r, err
	}
	warnings := f.Warnings
	for _, n := range f.Notes {
		warnings = append(warnings, n.String())
	}
	for _, v := range r.Services {
		s, more, err := docker.ToServiceSpec(v.Spec)
		if err != nil {
			return r, err
		}
		v.Own(&s)
		if err := s.Validate(); err != nil {
			return r, err
		}
		r.specs[strings.TrimPrefix(s.Name, "shop_")], warnings = s, append(warnings, more...)
	}
	r.web, r.warnings = r.specs["web"], strings.Join(warnings, "\n")
	return r, nil
}

func serviceNames(r result) any {
	var out []string
	for _, s := range r.Services {
		out = append(out, s.Spec.Name)
	}
	return out
}

func command(r result) any { return fmt.Sprintf("%q", r.web.Task.Command) }
func env(r result) any     { return r.web.Task.Env }

func ports(r result) any {
	var out []string
	for _, p := range r.web.Ports {
		out = append(out, fmt.Sprintf("%d:%d/%s", p.Published, p.Target, p.Protocol))
	}
	return out
}

func mounts(r result) any {
	dir, _ := os.Getwd()
	var out []string
	for _, m := range r.web.Task.Mounts {
		out = append(out, fmt.Sprintf("%s:%s:%s%v", m.Type, strings.Replace(m.Source, dir, ".", 1), m.Target, m.DriverOpts))
	}
	return strings.ReplaceAll(fmt.Sprint(out), "map[]", "")
}

type files = map[string]string

// TestReading has the right values for files that the loaders of Docker and of Compose read differently, or that
// only one of them accepts.
func TestReading(t *testing.T) {
	const compose = "name: shop\n" // a key that 'docker stack' refuses
	for name, c := range map[string]struct {
		files   files
		get     func(result) any
		want    string
		warning string // "": there is none
	}{
		"include": {files{"shop.yml": "include: [base.yml]\nservices: {web: {image: a}, db: {image: a}}",
			"base.yml": "services: {common: {image: a}}"}, serviceNames, "[shop_common shop_db shop_web]", ""},
		"include and override": {files{"shop.yml": "include: [base.yml]", "base.yml": web("command: a"),
			"more.yml": web("command: b|c")}, command, `["b|c"]`, "Compose splits"},
		"include in a folder": {files{"shop.yml": "include: [{path: [a/base.yml, a/more.yml]}]", "a/.env": "D=site",
			"a/base.yml": web("volumes: ['./$D:/s']"), "a/more.yml": "include: [b/db.yml]", "a/b/db.yml": "services: {}"},
			mounts, "[bind:./a/site:/s]", ""},
		"include twice": {files{"shop.yml": "include: [a.yml, b.yml]", "a.yml": "include: [c.yml]",
			"b.yml": "include: [c.yml]", "c.yml": web("ports: [80]")}, serviceNames, "[shop_web]", ""},
		"extends": {files{"shop.yml": "services: {web: {extends: {file: base.yml, service: common}}, db: {image: a}}",
			"base.yml": "services: {common: {image: a}, unused: {image: a, mem_limit: 1g, links: [a]}}"},
			serviceNames, "[shop_db shop_web]", ""},
		"extends in a folder": {files{"shop.yml": web("extends: {file: a/base.yml, service: c}, environment: [A=web]"),
			"a/base.yml": "services: {b: {env_file: e, environment: {A: b, B: b}}, c: {extends: b, environment: [B=c]}}",
			"a/e":        "C=file"}, env, "[A=web B=c C=file]", ""},
		"extends a mount": {files{"shop.yml": web("extends: {file: a/base.yml, service: c}, volumes: [./new:/b]"),
			"a/base.yml": "services: {c: {volumes: [./a:/a, ./b:/b]}}"}, mounts, "[bind:./a/a:/a bind:./new:/b]", ""},
		"profiles": {files{"shop.yml": web("") + "  debug: {image: a, profiles: [debug], env_file: missing}"},
			serviceNames, "[shop_web]", "shop.yml:3: skipped service debug"},
		"chosen profile": {files{"shop.yml": web("") + "  debug: {image: a, profiles: [debug]}",
			".env": "COMPOSE_PROFILES=a,debug"}, serviceNames, "[shop_debug shop_web]", ""},

		"command": {files{"shop.yml": web("command: prog --match a|b --port 80")}, command,
			`["prog" "--match" "a|b" "--port" "80"]`, "shop.yml:2: service web: Compose splits"},
		"command of Compose": {files{"shop.yml": compose + web("command: 'a;b (z) `c` d&e <f'")}, command,
			"[\"a;b\" \"(z)\" \"`c`\" \"d&e\" \"<f\"]", "Compose splits"},
		"range to one port": {files{"shop.yml": web("ports: ['8000-8002:80']")}, ports,
			"[8000:80/tcp 8001:80/tcp 8002:80/tcp]", ""},
		"ports of Compose": {files{"shop.yml": web("ports: [{target: 80, published: '8080'}, {target: 81, published: ''}]")},
			ports, "[0:81/tcp 8080:80/tcp]", ""},
		"spaces in a variable": {files{"shop.yml": web("environment: ['A = b']")}, env, "[A = b]", ""},
		"last slash": {files{"shop.yml": web("volumes: ['data:/d/']") + "volumes: {data: }"}, mounts,
			"[volume:shop_data:/d/]", ""},
		"relative device": {files{"shop.yml": web("volumes: ['data:/d']") +
			"volumes: {data: {driver: local, driver_opts: {type: none, o: bind, device: x}}}"},
			func(r result) any { return r.web.Task.Mounts[0].DriverOpts["device"][:1] }, "/", ""},
		"tmpfs twice": {files{"shop.yml": web("tmpfs: /tmp, volumes: [{type: tmpfs, target: /tmp}]")}, mounts,
			"[tmpfs::/tmp]", ""},
		"privileged": {files{"shop.yml": web("privileged: true")}, func(r result) any { return r.web.Task.Privileged },
			"true", ""},
		"address of a port": {files{"shop.yml": web("ports: ['127.0.0.1:80:80']"), "more.yml": web("user: a")},
			func(r result) any { return r.web.Ports[0].Addr }, "127.0.0.1", ""},
		"numbers as text": {files{"shop.yml": compose + web("deploy: {replicas: '2', resources: {limits: {cpus: 0.5}}}")},
			func(r result) any { return []any{r.web.Replicas, r.web.Task.Resources.NanoCPUs} }, "[2 500000000]", ""},
		"nested key without effect": {files{"shop.yml": web("networks: {default: {interface_name: net0}}")},
			serviceNames, "[shop_web]", "shop.yml:2: networks.interface_name is ignored"},
		"label_file": {files{"shop.yml": web("label_file: l, labels: [a=own]"), "l": "a=1\nb=2"},
			func(r result) any { return r.web.Task.Labels["a"] + r.web.Task.Labels["b"] }, "own2", ""},
		"second document": {files{"shop.yml": web("command: a") + "---\n" + web("command: b")}, command, `["b"]`, ""},
		"documents of Compose": {files{"shop.yml": compose + web("command: a") + "---\n" + web("command: b")}, command,
			`["b"]`, ""},

		"variable of .env": {files{"shop.yml": web("environment: ['A=${TOKEN}']"), ".env": "TOKEN=t"}, env, "[A=t]", ""},
		"name in .env":     {files{"shop.yml": web("environment: [TOKEN]"), ".env": "TOKEN=t"}, env, "[TOKEN=t]", ""},
		"name in .env of Compose": {files{"shop.yml": compose + web("environment: [TOKEN]"), ".env": "TOKEN=t"}, env,
			"[TOKEN=t]", ""},
		"wrong .env": {files{"shop.yml": web(""), ".env": "not a variable!"}, serviceNames, "[shop_web]",
			"the stack is read without this file"},
		"name of the project":       {files{"shop.yml": web("command: $COMPOSE_PROJECT_NAME")}, command, `["mine"]`, ""},
		"hash as a default":         {files{"shop.yml": web("command: '${A:-ann:$2y$05$oZc/3V}'")}, command, `["ann:$2y$05$oZc/3V"]`, ""},
		"lone dollar":               {files{"shop.yml": web("command: '5$ ${A:-b}'")}, command, `["5$" "b"]`, ""},
		"nested default":            {files{"shop.yml": web("command: '${A:-${B}}'"), ".env": "B=b"}, command, `["b"]`, ""},
		"nested default of Compose": {files{"shop.yml": compose + web("command: '${A:-${B:-b}}'")}, command, `["b"]`, ""},
		"optional env_file": {files{"shop.yml": web("env_file: [{path: no, required: false}, e]"), "e": "A=1"}, env,
			"[A=1]", ""},

		"bridge": {files{"shop.yml": web("networks: [b]") + "networks: {b: {external: true, name: bridge}}"},
			func(r result) any { return r.web.Networks[0].Network }, "default",
			"shop.yml:2: service web: network default stands"},
		"port on an internal network": {files{"shop.yml": web("ports: [80]") + "networks: {default: {internal: true}}"},
			func(r result) any { return len(r.web.Networks) }, "1", ""},
		"enable_ipv6": {files{"shop.yml": web("") + "networks: {default: {enable_ipv6: true}}"}, serviceNames, "[shop_web]", ""},
		"on-missing-volume": {files{"shop.yml": web("deploy: {x-shoal: {on-missing-volume: empty}}") + "  db: {image: a}"},
			func(r result) any { return r.web.OnMissingVolume + "," + r.specs["db"].OnMissingVolume }, "empty,", ""},

		"renamed volume": {files{
			"shop.yml": web("volumes: ['data:/d']") + "volumes: {data: {driver_opts: {type: tmpfs, device: tmpfs}}}",
			"more.yml": "volumes: {data: {name: kept}}"}, mounts, "[volume:kept:/dmap[device:tmpfs type:tmpfs]]", ""},
		"replaced alias": {files{"shop.yml": web("networks: {default: {aliases: [dev]}}"),
			"more.yml": compose + web("networks: {default: {aliases: [prod]}}")},
			func(r result) any { return r.web.Networks[0].Aliases }, "[prod web]", ""},
		"replaced secret": {files{"shop.yml": web("secrets: [{source: s, target: a}]") + "secrets: {s: {external: true}}",
			"more.yml": web("secrets: [{source: s, target: b}]")},
			func(r result) any { return fmt.Sprint(len(r.web.Task.Secrets), r.web.Task.Secrets[0].Target) }, "1b", ""},
		"replaced port": {files{"shop.yml": web("ports: ['8080:80']"), "more.yml": web("ports: ['8080:81']")}, ports,
			"[8080:81/tcp]", ""},
		"port of two protocols": {files{"shop.yml": web("ports: ['53:53', '53:53/udp']"), "more.yml": web("user: a")}, ports,
			"[53:53/tcp 53:53/udp]", ""},
		"false overrides": {files{"shop.yml": web("read_only: true"), "more.yml": web("read_only: false")},
			func(r result) any { return r.web.Task.ReadOnly }, "false", ""},
		"!override": {files{"shop.yml": web("ports: [80], read_only: true"),
			"more.yml": web("ports: !override ['53:53', '53:53/udp'], read_only: !override false")},
			func(r result) any { return []any{ports(r), r.web.Task.ReadOnly} }, "[[53:53/tcp 53:53/udp] false]", ""},
		"!reset": {files{"shop.yml": web("environment: [A=1, B=2]"), "more.yml": web("environment: {A: !reset null}")},
			env, "[B=2]", ""},
		"extra key of an override": {files{"shop.yml": web("privileged: true, deploy: {x-shoal: {lb: hash}}"),
			"more.yml": web("privileged: false, deploy: {replicas: 2}")},
			func(r result) any { return []any{r.web.Task.Privileged, r.web.Balance.Mode} }, "[false hash]", ""},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := deployed(t, c.files, map[string]string{"COMPOSE_PROJECT_NAME": "mine"})
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(c.get(r)); got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
			if !strings.Contains(r.warnings, c.warning) || c.warning == "" && r.warnings != "" {
				t.Errorf("warnings %q, want %q", r.warnings, c.warning)
			}
		})
	}
}

// TestRefused has the errors for wrong files, and for small ones that expand beyond the limits.
func TestRefused(t *testing.T) {
	list := func(item string, n int) string { return "[" + strings.Repeat(item+", ", n) + "]" }
	lines := func(n int, line func(i int) string) (text string) {
		for i := range n {
			text += line(i) + "\n"
		}
		return text
	}
	large := strings.Repeat("x", 100_000)
	for name, c := range map[string]struct {
		files files
		want  []string
	}{
		"empty variable": {files{"shop.yml": web(`environment: [""]`)}, []string{"shop.yml:2: ", "has no name"}},
		"unset variable": {files{"shop.yml": web(`environment: ["${UNSET}"]`)}, []string{"shop.yml:2: ", "has no name"}},
		"unset number":   {files{"shop.yml": web(`deploy: {replicas: $N}`)}, []string{"shop.yml:2: ", "whole number"}},
		"wrong x-shoal": {files{"shop.yml": web("deploy: {x-shoal: {on-missing-volume: copy}}")},
			[]string{"shop.yml:2: ", "wait"}},
		"open quote": {files{"shop.yml": web(`command: "a 'b"`)}, []string{"shop.yml:2: ", "quote is not closed"}},
		"wrong size": {files{"shop.yml": web(`deploy: {resources: {limits: {memory: much}}}`)},
			[]string{"shop.yml:2: ", "much"}},
		"no anchor": {files{"shop.yml": web("<<: *base")}, []string{"shop.yml:2: the alias *base has no anchor"}},
		"indentation": {files{"shop.yml": web("") + "  db:\n    image: a\n    ports:\n      - 80\n     user: a\n    tty: true"},
			[]string{"shop.yml:7: ", "indentation"}},
		"many documents": {files{"shop.yml": strings.Repeat("name: a\n---\n", 3000)},
			[]string{"shop.yml: more than 100 documents"}},
		"GPU": {files{"shop.yml": web("deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}")},
			[]string{"shop.yml:2: ", "reserving devices"}},
		"key twice":      {files{"shop.yml": web("image: b")}, []string{"shop.yml:2: the key image is in line 2 already"}},
		"wrong override": {files{"shop.yml": web(""), "more.yml": "\n" + web("ports: [a]")}, []string{"more.yml:3: "}},
		"wrong include":  {files{"shop.yml": "include: [a.yml]", "a.yml": web("imag: a")}, []string{"a.yml:2: ", "imag"}},
		"include cycle": {files{"shop.yml": "include: [a.yml]", "a.yml": "include: [shop.yml]"},
			[]string{"a.yml:1: ", "each other"}},
		"include conflict": {files{"shop.yml": "include: [a.yml, b.yml]\n", "a.yml": web("user: a"), "b.yml": web("user: b")},
			[]string{"shop.yml:1: services.web"}},
		"extends cycle": {files{"shop.yml": web("extends: {file: shop.yml, service: web}")},
			[]string{"shop.yml:2: ", "itself"}},
		"extends nothing":  {files{"shop.yml": web("extends: db")}, []string{"shop.yml:2: ", "service db"}},
		"needs wrong .env": {files{"shop.yml": web("user: $USER"), ".env": "USER='a"}, []string{"shop.yml:2: ", ".env"}},

		"large aliases": {files{"shop.yml": "x-a: &a " + large + "\nx-b: &b " + list("*a", 150) + "\nx-c: " + list("*b",
			150) +
			"\n" + web("")}, []string{"shop.yml:", "more than 16 MiB"}},
		"large variable": {files{"shop.yml": web("command: " + strings.Repeat("$A", 100_000)), ".env": "A=" + large},
			[]string{"shop.yml:2: ", "more than 16 MiB"}},
		"doubling .env": {files{"shop.yml": web(""), ".env": "V0=x\n" +
			lines(40, func(i int) string { return fmt.Sprintf("V%d=${V%d}${V%[2]d}", i+1, i) })}, []string{".env: ", "16 MiB"}},
		"repeated env_file": {files{"shop.yml": "services:\n" +
			lines(200, func(i int) string { return fmt.Sprintf("  s%d: {image: a, env_file: e}", i) }),
			"e": "A=" + large[:60_000] + "\nB=" + large[:60_000]}, []string{"shop.yml:", "16 MiB"}},
		"repeated extends": {files{"shop.yml": web("command: "+large) +
			lines(200, func(i int) string { return fmt.Sprintf("  s%d: {extends: web}", i) })}, []string{"shop.yml:", "16 MiB"}},
		"repeated include": {files{"shop.yml": "include: " + list("a.yml", 20), "a.yml": "include: " + list("b.yml", 20),
			"b.yml": web("")}, []string{"more than 100 files"}},
		"all ports": {files{"shop.yml": web("ports: ['1-65535:1-65535']")}, []string{"shop.yml:2: ", "200000 values"}},
		"many defaults": {files{"shop.yml": "name: a\n" + web("user: '"+strings.Repeat("${A:+b}", 100_000)+"'")},
			[]string{"shop.yml:3: ", "long lines"}},
		"endless file": {files{"shop.yml": web("env_file: /dev/zero")}, []string{"shop.yml:2: ", "larger than 4 MiB"}},
		"endless secret": {files{"shop.yml": web("") + "secrets: {s: {file: /dev/zero}}"},
			[]string{"shop.yml:3: ", "larger than 4 MiB"}},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := deployed(t, c.files, nil)
			if err == nil || slices.ContainsFunc(c.want, func(w string) bool { return !strings.Contains(err.Error(), w) }) {
				t.Errorf("%.300v, want %q", err, c.want)
			}
		})
	}
}

// TestRaw: without substitution, variables stay in all kinds of values, and the other keys are merged.
func TestRaw(t *testing.T) {
	t.Chdir(written(t, files{"more.yml": web("command: b"), "shop.yml": web(
		`ports: ["${P:-1}:80"], volumes: ["${D:-x}:/d:ro"], env_file: $E, command: a, deploy: {replicas: $N}`)}))
	f, err := Load(t.Context(), Options{Files: []string{"shop.yml", "more.yml"}, Raw: true})
	if err != nil {
		t.Fatal(err)
	}
	b, err := f.Config()
	for _, want := range []string{"${P:-1}:80", "${D:-x}:/d:ro", "$E", "replicas: $N", "- b\n"} {
		if err != nil || !strings.Contains(string(b), want) {
			t.Errorf("%v: want %q in\n%s", err, want, b)
		}
	}
}

func TestLoadEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	in, terminal := io.Pipe()
	defer func() { _ = terminal.Close() }()
	go func() {
		_, _ = terminal.Write([]byte(shop)) // returns when Load has read it, and waits for more
		cancel()
	}()
	if _, err := Load(ctx, Options{Files: []string{"-"}, Stdin: in}); !errors.Is(err, context.Canceled) {
		t.Errorf("%v, want the context's error", err)
	}
}

// FuzzLoad checks that no pair of files causes a panic, and that every error names a file.
func FuzzLoad(f *testing.F) {
	for _, keys := range []string{
		`environment: ["", A, "B=${C:-$D}"], labels: {a: null}, extra_hosts: {a: [b]}, dns: ""`,
		`ports: ["1-3:80", {target: 1, published: "2"}], ulimits: {core: {soft: 1, hard: $N}}`,
		`volumes: ["a:/b:ro", {type: tmpfs, target: /t, tmpfs: {size: 1m, mode: "0700"}}], tmpfs: [/t], devices: [a]`,
		`extends: {service: web}, depends_on: {web: {condition: service_healthy}}, profiles: [a]`,
		`networks: {default: {aliases: [a]}}, logging: {options: {a: 1}}, command: !reset a, x-allow-from: [web]`,
		`deploy: {x-shoal: {lb: hash}, resources: {limits: {cpus: 1}}}, healthcheck: {test: a, interval: 1s}`,
	} {
		f.Add(web(keys), web(keys))
		f.Add("x-a: &a {"+keys+"}\n"+web("<<: *a")+"networks: {default: {ipam: {config: [{subnet: 10.0.0.0/24}]}}}",
			"configs: {c: {content: a}}\nvolumes: {a: {external: {name: b}}}\n---\n"+web(""))
	}
	f.Fuzz(func(t *testing.T, first, second string) {
		if regexp.MustCompile(`file\b|include`).MatchString(first + second) {
			t.Skip("it could read any file of the machine")
		}
		t.Chdir(written(t, files{"shop.yml": first, "more.yml": second}))
		for _, raw := range []bool{false, true} {
			file, err := Load(t.Context(), Options{Files: []string{"shop.yml", "more.yml"}, Raw: raw, Env: files{"N": "1"}})
			if err == nil {
				_, err = file.Config()
			}
			if err == nil && !raw {
				_, err = file.Objects("shop")
			}
			if err != nil && !strings.HasPrefix(err.Error(), "shop.yml") && !strings.HasPrefix(err.Error(), "more.yml") {
				t.Errorf("the error names no file: %v", err)
			}
		}
	})
}

func TestFileChangesWhatItIncludes(t *testing.T) {
	r, err := deployed(t, map[string]string{
		"shop.yml": "include: [a.yml]\nservices:\n  web: {environment: {X: own}}\n", "a.yml": web("environment: {X: base, Z: base}"),
	}, nil)
	if err != nil || !slices.Equal(r.web.Task.Env, []string{"X=own", "Z=base"}) {
		t.Errorf("web has %v: %v", r.web.Task.Env, err)
	}
}
