package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	dockertypes "github.com/moby/moby/api/types/container"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestWhatToolsLookFor: a container finds its ID, the node's volumes and its own figures where Docker has them.
func TestWhatToolsLookFor(t *testing.T) {
	t.Parallel()
	s := own(t, "dtl", lab.Options{Nodes: 1, Containers: true})
	s.loadBox("node1")
	d := s.dockerCLI("node1")

	id := d.must("run -d --name busy --cpus 0.05 --memory 64m -l com.docker.compose.project=shop -v data:/data box:1 " +
		"sh -c 'echo kept >/data/file; while :; do :; done'")
	for range 2 {
		long := regexp.MustCompile(`/containers/([0-9a-f]{64})/hostname`).FindStringSubmatch(d.must("exec busy busybox cat /proc/self/mountinfo"))
		if long == nil {
			t.Fatal("/proc/self/mountinfo has no ID")
		}
		d.prints(id, "inspect -f {{.Id}} %s", long[1])
		d.prints(id, "ps -q -f id=%s", long[1])
		d.must("restart -t 0 busy")
	}

	s.eventually(slow(20*time.Second), func() error {
		var stats dockertypes.StatsResponse
		answer := s.ok("node1", "curl -sS --unix-socket %s http://docker/containers/busy/stats?stream=0&one-shot=1", strings.TrimPrefix(d.host, "unix://"))
		if err := json.Unmarshal([]byte(answer), &stats); err != nil || stats.CPUStats.ThrottlingData.ThrottledTime == 0 {
			return fmt.Errorf("no throttling (%w): %s", err, answer)
		}
		return nil
	})
	metrics := s.ok("node1", "curl -sS --unix-socket %s http://shoal/metrics", s.Nodes()[0].Socket)
	for name, value := range map[string]string{
		"cpu_seconds_total": `[\d.]*[1-9]`, "cpu_throttled_periods_total": `[1-9]`, "cpu_limit": `0.05\n`, "memory_bytes": `[1-9]`,
		"memory_limit_bytes": `6.7108864e\+07\n`, "receive_bytes_total": `\d`,
	} {
		want := `shoal_task_` + name + `\{id="` + id + `",service="\(none\)",stack="shop",task="busy"\} ` + value
		if !regexp.MustCompile(want).MatchString(metrics) {
			t.Errorf("the metrics lack %s", want)
		}
	}

	d.must("rm -f busy")
	d.prints("0", "image inspect -f '{{len .RepoDigests}}' box:1")
	if _, err := os.Stat("/var/lib/docker/volumes"); err == nil {
		return // a Docker of this machine has the directory, so Portainer's agent gets that
	}
	d.must("service create -q --name agent --mode global --mount type=bind,src=%s,dst=/var/run/docker.sock "+
		"--mount type=bind,src=/var/lib/docker/volumes,dst=/var/lib/docker/volumes box:1", strings.TrimPrefix(d.host, "unix://"))
	d.prints("kept", "exec %s busybox cat /var/lib/docker/volumes/data/_data/file", d.must("ps -q"))
}
