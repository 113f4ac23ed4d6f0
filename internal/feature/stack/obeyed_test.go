package stack

import (
	"fmt"
	"maps"
	"strings"
	"testing"
)

// eachReading reads compose.yaml and its override, as a stack and as a Compose project.
func eachReading(t *testing.T, name string, project, env files, check func(*testing.T, result, error)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		stack := maps.Clone(project)
		stack["shop.yml"], stack["more.yml"] = project["compose.yaml"], project["compose.override.yaml"]
		r, err := deployed(t, stack, env)
		r.warnings = strings.ReplaceAll(r.warnings, "shop.yml", "compose.yaml")
		check(t, r, err)
	})
	t.Run(name+" with Compose", func(t *testing.T) {
		r, _, err := composed(t, project, env)
		check(t, r, err)
	})
}

// overridden returns a project with an override file.
func overridden(project files, text string) files {
	return with(project, "compose.override.yaml", text)
}

// topLevel returns a project whose service web has some keys, with more text at the top level.
func topLevel(keys, text string) files { return with(server(keys), "compose.yaml", text) }

// TestLinesAreObeyed has the lines that 'docker stack' drops or misreads. They take effect, without a warning.
func TestLinesAreObeyed(t *testing.T) {
	restarts := func(r result) any { return fmt.Sprint(r.web.RestartCondition, r.web.RestartMax) }
	networks := func(r result) any {
		var out []string
		for _, a := range r.web.Networks {
			out = append(out, fmt.Sprint(a.Network, a.Aliases))
		}
		return out
	}
	for name, c := range map[string]struct {
		files files
		get   func(result) any
		want  string
	}{
		"restart no": {files{"compose.yaml": web(`restart: "no"`)}, restarts, "none0"},
		"restart beside a delay": {
			files{"compose.yaml": web(`restart: "on-failure:3", deploy: {restart_policy: {delay: 1s}}`)}, restarts, "on-failure3",
		},
		"no network": {server("network_mode: none"), networks, "[none[]]"},
		"host":       {topLevel("network_mode: host, container_name: a", "networks: {host: {external: true}}"), networks, "[host[]]"},
		"name":       {server("container_name: site, expose: [80], runtime: runc, userns_mode: host"), networks, "[shop_default[site web]]"},
		"priority": {
			topLevel("networks: {a: {priority: 5}, b: null, vpn: {gw_priority: 1}}", "networks: {a: {}, b: {}, vpn: {}}"),
			networks, "[shop_vpn[web] shop_a[web] shop_b[web]]",
		},
		"external link": {server(`external_links: ["old_db:db", mail]`), func(r result) any { return r.web.Task.Links }, "[old_db:db]"},
		"security": {
			server(`security_opt: ["no-new-privileges:true"], ipc: host, mem_limit: 64m`),
			func(r result) any {
				return fmt.Sprint(r.web.Task.SecurityOpt, r.web.Task.HostNamespaces, r.web.Task.Resources.Memory>>20)
			},
			"[no-new-privileges:true] [ipc] 64",
		},
		"bind": {
			server(`volumes: [{type: bind, source: /a, target: /a, bind: {recursive: disabled, create_host_path: true}}]`),
			func(r result) any { return []any{r.web.Task.Mounts[0].Recursive, r.web.Task.Mounts[0].CreateSrc} }, "[disabled true]",
		},
		"address of a network's ports": {
			topLevel("ports: ['80:80']", "networks: {default: {driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}}}"),
			func(r result) any { return r.web.Ports[0].Addr }, "127.0.0.1",
		},
		"reserved address": {
			topLevel("", "networks: {default: {ipam: {config: [{subnet: 10.9.0.0/24, aux_addresses: {nas: 10.9.0.5}}]}}}"),
			func(r result) any { return r.Networks[0].IPAM.Config[0].AuxAddress }, "map[nas:10.9.0.5]",
		},
		"no entrypoint":      {server(`entrypoint: ""`), func(r result) any { return fmt.Sprintf("%q", r.web.Task.Entrypoint) }, `[""]`},
		"empty variable":     {server(`environment: {SET: ""}`), env, "[SET=]"},
		"variables":          {server(`environment: ["A=$SET-b", "B=${SET:?not-set}", "C=5$ ${NO:-${SET}}"]`), env, "[A=s-b B=s C=5$ s]"},
		"unused default":     {server(`environment: ["PASSWORD=${SET:-${NO}}", "TOKEN=${NO:-}"]`), env, "[PASSWORD=s TOKEN=]"},
		"optional directory": {topLevel(`volumes: ["${DIR}data:/d"]`, "volumes: {data: {}}"), mounts, "[volume:shop_data:/d]"},
		"overridden gap": {
			overridden(server(`environment: ["PASSWORD=${NO-x}"]`), web("environment: [PASSWORD=a]")), env, "[PASSWORD=a]",
		},

		"labelled network": {
			overridden(topLevel("", "networks: {default: {internal: true, driver_opts: {policy: deny}}}"),
				"networks: {default: {labels: [a=b], driver_opts: {mtu: 1400}}}"),
			func(r result) any {
				return []any{r.Networks[0].Internal, r.Networks[0].Options, r.Networks[0].Labels["a"]}
			},
			"[true map[mtu:1400 policy:deny] b]",
		},
		"labelled volume": {
			overridden(topLevel("volumes: ['data:/d']", "volumes: {data: {name: kept}}"), "volumes: {data: {labels: {a: b}}}"),
			mounts, "[volume:kept:/d]",
		},
		"other source of a secret": {
			overridden(topLevel("secrets: [s]", "secrets: {s: {external: true, name: theirs}}"), "secrets: {s: {environment: SET}}"),
			func(r result) any { return r.Blobs[0].Name + "=" + string(r.Blobs[0].Data) }, "shop_s=s",
		},
		"other test": {
			overridden(server("healthcheck: {test: [CMD, a]}"), web("healthcheck: {test: [CMD, b]}")),
			func(r result) any { return r.web.Task.Health.Exec }, "[b]",
		},
		"closed ports":  {overridden(server("ports: ['80:80']"), web("ports: []")), ports, "[]"},
		"further ports": {overridden(server("ports: [80, 81]"), web("ports: [82]")), ports, "[0:80/tcp 0:81/tcp 0:82/tcp]"},
		"secret twice": {
			overridden(topLevel("secrets: [{source: s, target: a}, {source: s, target: b}]", "secrets: {s: {external: true}}"), web("user: a")),
			func(r result) any { return len(r.web.Task.Secrets) }, "2",
		},
	} {
		eachReading(t, name, c.files, files{"SET": "s"}, func(t *testing.T, r result, err error) {
			if err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprint(c.get(r)); got != c.want || strings.TrimPrefix(r.warnings, "not set, so empty: DIR") != "" {
				t.Errorf("%s with the warnings %q, want %s", got, r.warnings, c.want)
			}
		})
	}
}

// TestLinesAreRefused has the lines that can't be obeyed, and whose loss would do harm. No error shows a password.
func TestLinesAreRefused(t *testing.T) {
	for want, project := range map[string]files{
		":2: pre_stop is not supported":      server("pre_stop: [{command: flush}]"),
		":2: cgroup_parent is not supported": server("cgroup_parent: small.slice"),
		":2: storage_opt is not supported":   server("storage_opt: {size: 1g}"),
		"without its sandbox":                server("runtime: runsc"),
		"userns_mode auto":                   server("userns_mode: auto"),
		"can't share the network of vpn":     server(`network_mode: "service:vpn"`),
		"a port has an address":              server(`network_mode: host, ports: ["127.0.0.1:5432:5432"]`),
		"none excludes":                      topLevel("networks: [none, default]", "networks: {none: {external: true}}"),
		`unknown option "readonly"`:          server(`volumes: ["/a:/a:readonly"]`),
		`option "fast" is unknown`:           server(`tmpfs: "/tmp:fast"`),
		"a tmpfs and another mount":          server(`tmpfs: /keys, volumes: ["/keys:/keys"]`),
		"write NAME:ADDRESS":                 server(`extra_hosts: ["db:staging"]`),
		"write the server's address":         server(`dns: dns.example.com`),
		"begin the list with CMD":            server(`healthcheck: {test: [curl, hunter2]}`),
		"would run all the time":             server(`deploy: {labels: {net.shoal.schedule: "@daily"}}`),
		"make the network internal": topLevel("",
			"networks: {default: {driver_opts: {com.docker.network.bridge.enable_ip_masquerade: 'false'}}}"),
		"the option size": topLevel("volumes: ['data:/d']", "volumes: {data: {driver_opts: {size: 1g}}}"),
		"cluster volumes": topLevel("volumes: ['data:/d']", "volumes: {data: {x-cluster-spec: {group: a}}}"),
		"write 'external: false'": overridden(topLevel("volumes: ['data:/d']", "volumes: {data: {external: true}}"),
			"volumes: {data: {driver: local}}"),
		"can't depend on migrate": topLevel("depends_on: {migrate: {condition: service_completed_successfully}}",
			"  migrate: {image: a, profiles: [tools]}"),

		":2: $NO is not set, so a password":  server(`environment: {DB_PASSWORD: "${NO}"}`),
		"$DB_PASS is not set, so a password": server(`environment: ["URL=pg://u:${DB_PASS}@db"]`),
		"$PW is not set, so a password":      server(`command: "redis --requirepass ${PW}"`),
		"$BASE_KEY is not set": with(server("extends: {file: a.yml, service: a}"), "a.yml",
			`services: {a: {command: $BASE_KEY}, web: {command: $OTHER_KEY}}`),
		".env:1: $cd is not set":        with(server("environment: [SECRET]"), ".env", "SECRET=ab$cd\n"),
		"$PART is not set":              with(server(`environment: ["TOKEN=${A}"]`), ".env", "B=${PART}\nA=x$B\n"),
		"$x1 is not set, so a password": server(`labels: ["proxy.basicauth.users=ann:$x1"]`),
		"in another place":              server(`volumes: ["${DATA}/db:/db"]`),
		"$ENV is not set, so the d":     topLevel("volumes: ['data:/d']", `volumes: {data: {name: "db_${ENV}"}}`),
		"open on all addresses":         server(`ports: ["${ADDR}:80:80"]`),
		"network_mode would mean":       server(`network_mode: $MODE`),

		`nofile is "${PASSWORD}"`: server(`ulimits: {nofile: "${PASSWORD}"}`),
		"an invalid variable":     server(`environment: {A: "hunter2${"}`),
		".env:2: the line is":     with(server("user: $A"), ".env", "B=1\nA='hunter2"),
	} {
		eachReading(t, want, project, files{"PASSWORD": "hunter2"}, func(t *testing.T, _ result, err error) {
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%v, want %q, and no password", err, want)
			}
			if strings.Contains(fmt.Sprint(err), "OTHER_KEY") {
				t.Errorf("%v names a service that isn't deployed", err)
			}
		})
	}
}

func TestAMailLoginIsOptional(t *testing.T) {
	eachReading(t, "SMTP", server(`environment: ["SMTP_PASSWORD=${SMTP_PASSWORD}"]`), nil, func(t *testing.T, _ result, err error) {
		if err != nil {
			t.Error(err)
		}
	})
}
