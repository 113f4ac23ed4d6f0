package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// testPublicImages types what the documentation of well-known images says, with images that
// are built like these: an entrypoint that gives the volume to a user and becomes it, as
// databases have, and an image with a user of its own, as Grafana and HAProxy are.
func testPublicImages(t *testing.T, s site) {
	busybox := needContainers(t)
	files := []imagefile.File{{Name: "data", Mode: 0o777},
		{Name: "etc/passwd", Mode: 0o644, Data: []byte("root:x:0:0:root:/root:/bin/sh\napp:x:999:999::/:/bin/sh\n")},
		script("bin/entry", `#!/bin/sh
case "$1" in -*|server) set -- program "$@";; esac
[ "$(busybox id -u)" != 0 ] || { busybox chown -R app /data; exec busybox su -s /bin/sh app -c 'exec "$0" "$@"' -- "$0" "$@"; }
exec "$@"
`), script("bin/program", `#!/bin/sh
echo x > /data/written && echo "$(busybox id -u):$(busybox id -g) $*"
exec busybox httpd -f -p 80
`)}
	config := func(more map[string]any) map[string]any {
		more["Env"], more["Volumes"], more["ExposedPorts"] = []string{"PATH=/bin"}, map[string]any{"/data": struct{}{}}, map[string]any{"80/tcp": struct{}{}}
		return more
	}
	s.ok("node1", "shoal image load -i %s", pack(t, "amd64", busybox, "db:1", config(map[string]any{"Entrypoint": []string{"entry"}, "Cmd": []string{"program"}, "StopSignal": "SIGINT"}), files...))
	s.ok("node1", "shoal image load -i %s", pack(t, "amd64", busybox, "own:1", config(map[string]any{"Cmd": []string{"program"}, "User": "472:0", "StopSignal": "SIGUSR1"}), files...))

	for _, c := range []struct{ of, line, says string }{
		{"postgres", `--shm-size=256MB -e POSTGRES_PASSWORD=x -v pg:/data db:1 -c shared_buffers=256MB -c max_connections=200`, "999:999 -c shared_buffers=256MB -c max_connections=200"},
		{"vault", `--cap-add=IPC_LOCK -e 'VAULT_LOCAL_CONFIG={"storage": {"file": {"path": "/vault/file"}}}' -p 8200:80 db:1 server`, "999:999 server"},
		{"elasticsearch", `-p 9200:80 -e discovery.type=single-node --ulimit memlock=-1:-1 --ulimit nofile=65535:65535 -m 1GB own:1`, "472:0"},
		{"haproxy", `--sysctl net.ipv4.ip_unprivileged_port_start=0 -v conf:/usr/local/etc/haproxy:ro own:1`, "472:0"},
		{"nginx", `--read-only -v cache:/var/cache/nginx -v pid:/var/run --user 0 own:1 program -g 'daemon off;'`, "0:0 -g daemon off;"},
		{"cadvisor", `--volume=/:/rootfs:ro --volume=/var/run:/var/run:ro --volume=/sys:/sys:ro --publish=8085:80 --privileged --device=/dev/null own:1`, "472:0"},
	} {
		s.ok("node1", "shoal run -d --name %s %s", c.of, c.line)
		s.eventually(20*time.Second, func() error {
			if got := s.ok("node1", "shoal logs %s", c.of); strings.TrimSpace(got) != c.says {
				return fmt.Errorf("%s says %q, want %q", c.of, got, c.says)
			}
			return nil
		})
	}
	s.ok("node1", "curl -s -o /dev/null localhost:8200/")
}
