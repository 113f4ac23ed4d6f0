package ui

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestCertificate(t *testing.T) {
	file, log := filepath.Join(t.TempDir(), "ui.pem"), slog.New(slog.DiscardHandler)
	serial := func(c *certificates) string {
		t.Helper()
		c.read = time.Time{}
		cert, err := c.current(nil)
		if err != nil {
			t.Fatal(err)
		}
		return cert.Leaf.SerialNumber.String()
	}
	own := func(hosts ...string) string {
		return serial(&certificates{cfg: Config{TLS: TLS{Own: file}, Hosts: hosts, Log: log}, addr: net.IPv4zero})
	}
	users := &certificates{cfg: Config{TLS: TLS{Cert: file, Key: file}, Log: log}}
	first := own()
	if own() != first || serial(users) != first {
		t.Error("the certificate isn't kept")
	}
	if info, err := os.Stat(file); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the key's file: %v, %v", info, err)
	}
	second := own("shoal.example.com")
	if second == first || serial(users) != second {
		t.Error("a new name makes no new certificate, or a renewed file isn't read")
	}
	if err := os.WriteFile(file, []byte("damaged"), 0o600); err != nil {
		t.Fatal(err)
	}
	if users.cfg.TLS.Validate() == nil || serial(users) != second || own() == second {
		t.Error("a damaged file has to be rejected at the start, ignored later, and replaced if it is the page's own")
	}
}
