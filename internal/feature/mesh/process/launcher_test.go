package process

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
)

// TestTheAgentsCalls plays the process. A long list of nodes comes in parts, and an error of the process is the call's.
func TestTheAgentsCalls(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := fdmsg.Listen(socket)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	l, heard := NewLauncher(t.TempDir(), Settings{Instance: "test"}), make(chan string, 1)
	go func() {
		var calls []string
		defer func() { heard <- strings.Join(calls, ", ") }()
		conn, err := ln.AcceptUnix()
		if err != nil {
			return
		}
		defer conn.Close()
		for reports := []reply{{Report: &mesh.Report{MTU: 1400}}, {Error: "broken"}}; ; {
			var req request
			var r reply
			if _, err := fdmsg.Receive(conn, &req); err != nil {
				return
			}
			switch {
			case req.Self != nil:
				calls = append(calls, fmt.Sprint("node ", req.Self.Number, " with its identity: ", req.Identity == l.identity))
			case req.Nodes != nil:
				calls = append(calls, fmt.Sprint(len(*req.Nodes), " nodes, more: ", req.More))
			default:
				r, reports = reports[0], reports[1:]
			}
			_ = fdmsg.Send(conn, r) // the call fails then
		}
	}()
	c, err := l.connect(socket, mesh.Self{Number: 7})
	if err != nil {
		t.Fatal(err)
	}
	for _, count := range []int{150, 0} {
		if err := c.SetNodes(make([]mesh.Node, count)); err != nil {
			t.Error(err)
		}
	}
	if r, err := c.Report(); err != nil || r.MTU != 1400 {
		t.Errorf("the report is %+v, %v", r, err)
	}
	if _, err := c.Report(); !strings.Contains(fmt.Sprint(err), "broken") {
		t.Errorf("the process's error becomes %v", err)
	}
	c.Close()
	want := "node 7 with its identity: true, 100 nodes, more: true, 50 nodes, more: true, 0 nodes, more: false, 0 nodes, more: false"
	if got := <-heard; got != want {
		t.Errorf("the process heard\n%s, want\n%s", got, want)
	}
	if NewLauncher(".", Settings{Instance: "test", WireGuard: "userspace"}).identity == l.identity {
		t.Error("an agent with other settings would keep the process")
	}
}
