package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// testContextBySSH: a context uses the laptop's own ssh with its configuration, and goes on at another manager.
func testContextBySSH(t *testing.T, s site) {
	needtest.Programs(t, "ssh", "sshd")
	l, nodes := s.laptop(), s.Nodes()
	if out, err := l.shell(`for key in id host; do ssh-keygen -q -N '' -t ed25519 -f $key; done
printf '#!/bin/sh\nexec /usr/bin/ssh -F ~/ssh.conf "$@"\n' > ssh && chmod +x ssh`); err != nil {
		t.Fatalf("%v: %s: run scripts/setup test", err, out)
	}
	l.file("ssh.conf", fmt.Sprintf("Host first\nHostName %s\nHost *\nUser root\nPort 2222\nIdentityFile %s/id\n"+
		"UserKnownHostsFile /dev/null\nStrictHostKeyChecking no\nLogLevel ERROR\n", nodes[0].Addr, l.home))
	l.refuses("Connection refused", "shoal context add prod ssh://first")
	if err := os.MkdirAll("/run/sshd", 0o755); err != nil { // its service would
		t.Fatal(err)
	}
	var stop []func()
	for _, n := range nodes {
		_, end := s.daemon(n.Name, "/usr/sbin/sshd", "-D", "-e", "-f", s.tempFile("sshd.conf", fmt.Sprintf(
			"Port 2222\nHostKey %s\nAuthorizedKeysFile %s\nStrictModes no\nPidFile none\nUsePAM yes\n"+
				"SetEnv PATH=%s:/usr/bin SHOAL_SOCKET=%s\n",
			filepath.Join(l.home, "host"), filepath.Join(l.home, "id.pub"), bin, n.Socket)))
		stop = append(stop, end)
	}
	s.eventually(slow(30*time.Second), func() error { _, err := l.try("shoal context add prod ssh://first"); return err })
	l.must("shoal context use prod")
	l.shows("node1", "shoal info --format {{.Node}}")

	l.must("shoal net create app")
	l.must("shoal svc create --name web --network app --constraint node.hostname==node3 -- %s/whoami", bin)
	if out, err := l.shell("echo typed | shoal exec -i web.1 cat"); err != nil || out != "typed" {
		t.Errorf("exec -i: %v: %s", err, out)
	}

	stop[0]()
	l.shows("node2", "shoal info --format {{.Node}}")
	l.stream("Forwarding", "shoal port-forward web 8080:80")
	l.shows("web-1-", "curl -sS http://localhost:8080/")
}
