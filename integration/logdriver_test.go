package integration

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

const journalSocket = "/run/systemd/journal/socket"

// withJournald starts journald, unless the machine has one. Then it returns nil.
func (s site) withJournald() *os.Process {
	s.Helper()
	answers := func() error {
		conn, err := new(net.Dialer).DialContext(s.Context(), "unixgram", journalSocket)
		if err == nil {
			err = conn.Close()
		}
		return err
	}
	if answers() == nil {
		return nil
	}
	if _, err := os.Stat(filepath.Dir(journalSocket)); err != nil {
		s.Cleanup(func() { _ = os.RemoveAll(filepath.Dir(journalSocket)) })
	}
	p, _ := s.daemon("node1", "/lib/systemd/systemd-journald")
	s.eventually(slow(20*time.Second), answers)
	return p
}

// testLogDrivers: the real daemons get a task's lines, and a daemon that stands still holds up no task.
func testLogDrivers(t *testing.T, s site) {
	needContainers(t, "rsyslogd", "journalctl")
	s.loadBox("node1")
	d := s.dockerCLI("node1")
	const (
		speaks = `box:1 sh -c 'echo "out %%n <b>"; echo err >&2'`
		floods = `box:1 sh -c 'busybox yes $(busybox seq -s - 300) | busybox head -n 20000'` // 20 MB
	)
	standsStill := func(p *os.Process, flags string) {
		t.Helper()
		_ = p.Signal(syscall.SIGSTOP)
		d.must("run -d --name flood %s "+floods, flags)
		d.prints("0", "wait flood")
		_ = p.Signal(syscall.SIGCONT)
		d.must("rm flood")
	}

	d.prints("secret", "run --name quiet --log-driver none box:1 busybox echo secret")
	d.refuses("does not support reading", "logs quiet")
	d.refuses("not found", "run --log-driver nosuch box:1")

	dir := t.TempDir()
	rsyslog, _ := s.daemon("node1", "rsyslogd", "-n", "-i", dir+"/pid", "-f", s.tempFile("rsyslog.conf", fmt.Sprintf(`
		module(load="imudp") input(type="imudp" address="127.0.0.1" port="514")
		module(load="imtcp") input(type="imtcp" address="127.0.0.1" port="601")
		module(load="imuxsock" SysSock.Use="off") input(type="imuxsock" Socket="%[1]s/sock")
		template(name="t" type="string" string="%%programname%% %%pri-text%% %%msg:::drop-last-lf%%\n")
		if $programname startswith "by-" then action(type="omfile" file="%[1]s/lines" template="t")`, dir)))
	s.eventually(slow(20*time.Second), func() error { return contains(s.ok("node1", "ss -Hlntu"), ":601") })
	for name, opts := range map[string]string{
		"by-udp":  "udp://localhost",
		"by-tcp":  "tcp://127.0.0.1:601 --log-opt syslog-format=rfc5424micro",
		"by-unix": "unixgram://" + dir + "/sock",
	} {
		d.must("run --name %s --network none --log-driver syslog --log-opt tag={{.Name}} --log-opt syslog-facility=local3 "+
			"--log-opt syslog-address=%s "+speaks, name, opts)
		s.eventually(slow(20*time.Second), func() error {
			b, _ := os.ReadFile(dir + "/lines")
			got := strings.Join(strings.Fields(string(b)), " ")
			if err := contains(got, name+" local3.info out %n <b>"); err != nil {
				return err
			}
			return contains(got, name+" local3.err err")
		})
	}
	standsStill(rsyslog, "--log-driver syslog --log-opt syslog-address=tcp://127.0.0.1:601")

	journald := s.withJournald()
	d.must("service create -d --name talk --restart-condition none --container-label tier=%s --log-driver journald "+
		"--log-opt labels=tier "+speaks, s.Name)
	s.eventually(slow(20*time.Second), func() error {
		return contains(s.on("node1", "journalctl", "-o", "cat", "TIER="+s.Name, "PRIORITY=6").out, "out %n <b>")
	})
	if err := contains(d.must("service logs talk"), "out %n <b>"); err != nil {
		t.Error(err)
	}
	if journald != nil {
		standsStill(journald, "--log-driver journald")
	}
}
