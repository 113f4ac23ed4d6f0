package integration

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// post sends a call on a connection of its own, and returns that with what follows the answer's header.
func (d dockerCLI) post(path, body string) (*net.UnixConn, *bufio.Reader) {
	d.Helper()
	conn, err := new(net.Dialer).DialContext(context.Background(), "unix", strings.TrimPrefix(d.host, "unix://"))
	if err != nil {
		d.Fatal(err)
	}
	d.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(slow(time.Minute)))
	_, _ = fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: d\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
	rest := bufio.NewReader(conn)
	resp, err := http.ReadResponse(rest, nil) //nolint:bodyclose // it is the connection
	if err != nil || resp.StatusCode >= http.StatusBadRequest {
		d.Fatalf("POST %s: %v, %v", path, resp, err)
	}
	unix, _ := conn.(*net.UnixConn)
	return unix, rest
}

// hears reads a stream until a line has a text.
func (d dockerCLI) hears(stream *bufio.Reader, want string) {
	d.Helper()
	for heard := ""; !strings.Contains(heard, want); {
		line, err := stream.ReadString('\n')
		if heard += line; err != nil {
			d.Fatalf("a client has read %q, and waits for %q: %v", heard, want, err)
		}
	}
}

// TestDockerTerminals: the calls of web consoles, which don't wait between them and don't repeat them.
func TestDockerTerminals(t *testing.T) {
	long(t)
	s := own(t, "dte", lab.Options{Nodes: 1, Containers: true})
	s.loadBox("node1")
	d := s.dockerCLI("node1")
	const attach = "/attach?stream=1&stdout=1"

	d.must("run -dt --name mute box:1 sh -c 'while busybox sleep 0.1; do busybox stty size; done'")
	d.post("/containers/mute/resize?h=32&w=97", "")
	_, watcher := d.post("/containers/mute"+attach, "")
	d.hears(watcher, "32 97")

	d.must("run -dit --name shell box:1 sh")
	d.post("/containers/shell/resize?h=33&w=99", "") // nobody is attached
	_, watcher = d.post("/containers/shell"+attach, "")
	typist, answers := d.post("/containers/shell"+attach+"&stdin=1", "")
	_, _ = io.WriteString(typist, "while busybox sleep 0.1; do busybox stty size; done\n")
	d.hears(answers, "33 99")
	d.hears(watcher, "33 99")
	d.post("/containers/shell/resize?h=34&w=98", "")
	d.hears(answers, "34 98")
	d.hears(watcher, "34 98")

	for range 10 {
		var exec struct{ ID string }
		_, body := d.post("/containers/shell/exec", `{"Tty":true,"AttachStdin":true,"AttachStdout":true,"Cmd":["sh"]}`)
		if err := json.NewDecoder(body).Decode(&exec); err != nil {
			t.Fatal(err)
		}
		typist, answers = d.post("/exec/"+exec.ID+"/start", `{"Tty":true}`)
		d.post("/exec/"+exec.ID+"/resize?h=40&w=100", "")
		_, _ = io.WriteString(typist, "busybox stty size; exit\n")
		d.hears(answers, "40 100")
	}

	// A client that only reads doesn't keep the input of another one open.
	d.must("create -i --name filter box:1 sh -c 'while busybox sleep 0.1; do echo on; done & busybox cat'")
	writer, answers := d.post("/containers/filter"+attach+"&stdin=1", "")
	d.must("start filter")
	d.hears(answers, "on")
	_, watcher = d.post("/containers/filter"+attach, "")
	d.hears(watcher, "on")
	_ = writer.CloseWrite()
	d.comesTo("exited", "inspect -f {{.State.Status}} filter")
}
