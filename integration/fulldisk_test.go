package integration

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestFullDiskLeavesControl has a replica fill the disk of the only manager, and take all room that becomes free.
func TestFullDiskLeavesControl(t *testing.T) {
	t.Parallel()
	busybox := needContainers(t)
	s := own(t, "ithog", lab.Options{Nodes: 1, Containers: true, NoInit: true})
	data := s.dataDir("node1")
	if err := s.KillAgent("node1"); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.MkdirAll(data, 0o700), unix.Mount("tmpfs", data, "tmpfs", 0, "size=100m"), s.Start(t.Context(), "node1")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(data, unix.MNT_DETACH) })
	s.ok("node1", "shoal init --advertise-addr 172.30.0.1")
	s.ok("node1", "shoal image load -i %s", boxWith(t, busybox, nil).archive(t, "box:1"))
	s.ok("node1", "shoal svc create -d --name hog --stop-grace-period 1s --mount source=hog,target=/data box:1 '%s'",
		"while :; do busybox cat /dev/zero >> /data/all 2>/dev/null; busybox usleep 10000; done")
	s.eventually(slow(30*time.Second), func() error {
		if r := s.on("node1", "shoal", "doctor"); !strings.Contains(r.out, "stop the service that fills it") || !strings.Contains(r.out, "is full") {
			return fmt.Errorf("doctor: %s", r.out)
		}
		return nil
	})
	for i := range 20 { // the log outgrows its file
		s.ok("node1", "shoal node update --label-add big%d=%s node1", i%2, strings.Repeat(fmt.Sprint(i%10), 4000))
	}
	s.ok("node1", "shoal svc ls")
	s.ok("node1", "shoal ps")
	s.fails("node1", "shoal svc scale hog=0", "shoal volume rm hog")
	s.ok("node1", "shoal svc scale hog=0")
	s.ok("node1", "shoal svc rm hog")
	s.eventually(slow(30*time.Second), func() error {
		if r := s.on("node1", "shoal", "volume", "rm", "hog"); r.code != 0 {
			return errors.New(r.err)
		}
		return nil
	})
	s.ok("node1", "shoal svc create --name next --stop-grace-period 0s box:1 'exec sleep 1000'")
}
