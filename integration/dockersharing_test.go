package integration

import (
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestDockerSharesNamespaces: --pid and --ipc with container:NAME join the other container's namespaces and its /dev/shm.
func TestDockerSharesNamespaces(t *testing.T) {
	s := own(t, "dsh", lab.Options{Nodes: 1, Containers: true})
	s.loadBox("node1")
	d := s.dockerCLI("node1")
	d.must("create --name db --ipc shareable box:1")
	d.must("create --name app --pid container:db --ipc container:db box:1 busybox sleep 1000")
	d.must("run -d --name apart box:1")
	check := func(file string) {
		t.Helper()
		for _, kind := range []string{"pid", "ipc"} {
			of := func(name string) string { return d.must("exec %s busybox readlink /proc/self/ns/%s", name, kind) }
			if db, app, apart := of("db"), of("app"), of("apart"); app != db || apart == db {
				t.Errorf("db has %s, app %s and apart %s; want only the first two alike", db, app, apart)
			}
		}
		d.must("exec db busybox touch /dev/shm/%s", file)
		d.prints(file, "exec app busybox ls /dev/shm")
		d.prints("", "exec apart busybox ls /dev/shm")
	}
	d.must("start db app")
	check("first")

	// The end of the owner ends all processes of its PID namespace.
	s.restartAgent("node1")
	d.must("stop -t 0 db")
	d.comesTo("exited 137", "inspect -f '{{.State.Status}} {{.State.ExitCode}}' app")
	d.must("start db app")
	check("second")
	d.must("rm -f app")
	d.prints("second", "exec db busybox ls /dev/shm")

	checkLogsOfOneRun(t, d)
}

// checkLogsOfOneRun: Compose asks for the logs again at each start, so its stream ends with the run.
func checkLogsOfOneRun(t *testing.T, d dockerCLI) {
	t.Helper()
	d.must("run -d --name again --restart always box:1 sh -c 'echo run; until busybox rm /dev/shm/end 2>&-; do busybox usleep 50000; done'")
	d.comesTo("run", "logs --since %s again", d.must("inspect -f {{.State.StartedAt}} again"))
	client := http.Client{Timeout: slow(time.Minute), Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "unix", strings.TrimPrefix(d.host, "unix://"))
		},
	}}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://docker/containers/again/logs?stdout=1&follow=1", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("User-Agent", "compose/v2")
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	first := make([]byte, len("12345678run\n")) // a frame has a header of 8 bytes
	if _, err := io.ReadFull(resp.Body, first); err != nil {
		t.Fatal(err)
	}
	_, _ = d.try("exec again busybox touch /dev/shm/end") // the container may end before the command
	if rest, err := io.ReadAll(resp.Body); err != nil || len(rest) > 0 {
		t.Errorf("after the first run's line came %q, %v; want the end", rest, err)
	}
}
