package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestCopyOfADiskInTheMesh starts a machine with the disk of a node behind a NAT, and with that of the only manager.
func TestCopyOfADiskInTheMesh(t *testing.T) {
	long(t)
	s := own(t, "meshcp", lab.Options{Nodes: 3, Managers: 1, Mesh: true, Sites: []lab.Site{
		{Name: "home", Nodes: []string{"node2"}}, {Name: "office", Nodes: []string{"node3"}},
	}})
	s.ok("node3", "shoal leave")
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	c := s.askerIn("node1", "c", "http://"+s.running("web")[0].Attachments[0].Addrs[0])
	for _, original := range s.NodeList[:2] {
		c.survives("a copy of "+original.Name, 0, func() error {
			err := s.KillAgent("node3")
			// The records of tasks stay out, because they name processes that all nodes of a lab can see.
			s.ok("node3", "sh -c 'rm -r %[2]s && cp -a %[1]s %[2]s && rm -rf %[2]s/tasks/*'", s.dataDir(original.Name), s.dataDir("node3"))
			return errors.Join(err, s.Start(t.Context(), "node3"))
		}, func() {
			s.eventually(slow(10*time.Second), func() error {
				if r := s.on("node3", "shoal", "doctor"); r.code == 0 || !strings.Contains(r.out+r.err, "a copy of another node's") {
					return fmt.Errorf("doctor on the copy:\n%s%s", r.out, r.err)
				}
				return nil
			})
			s.ok("node3", "shoal leave --force")
		})
	}
	s.ok("node3", "shoal join --token %s %s", s.ok("node1", "shoal token show -q worker"), s.addrOf("node1"))
	s.awaitWay("node1", "node3", "node2", "direct", "")
	s.awaitHealthy()
}
