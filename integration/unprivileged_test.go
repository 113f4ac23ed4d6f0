package integration

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestUnprivileged runs a lab as root of a user namespace with LXC's usual map. In the guest, the machine has IPVS.
func TestUnprivileged(t *testing.T) {
	long(t)
	_ = exec.CommandContext(t.Context(), "modprobe", "-qa", "ip_vs", "ip_vs_rr", "vxlan", "veth").Run() // as the host's owner would
	dir := t.TempDir()
	for _, path := range []string{filepath.Dir(dir), dir} {
		if err := os.Chmod(path, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), slow(2*time.Minute))
	defer cancel()
	if out, err := exec.CommandContext(ctx, "cp", bin+"/shoal", bin+"/whoami", bin+"/load", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	cmd := exec.CommandContext(ctx, "sh", "-exc", `
		mount -t proc proc /proc; mount -t tmpfs tmpfs /run; mkdir /run/bin; cp * /run/bin; cd /; export PATH=/run/bin:$PATH
		on() { shoal lab exec node1 -- shoal "$@"; }
		shoal lab up -q --nodes 2 --no-containers --encrypt=false # /dev/net/tun may be for root only
		on net create app
		on svc create -q --name web --replicas 2 --network app --publish 8080:80 -- /run/bin/whoami
		on run --rm --network app -- /run/bin/load -n 6 http://web/
		on info; on doctor || true`)
	ids := []syscall.SysProcIDMap{{HostID: 100000, Size: 65536}}
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS | syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, // all ends with the shell
		UidMappings: ids, GidMappings: ids, GidMappingsEnableSetgroups: true, Credential: &syscall.Credential{},
	}
	if inVM {
		cmd.Env = append(os.Environ(), probeFactor)
	}
	out, err := cmd.CombinedOutput()
	for _, want := range []string{`"ok":6,"failed":0`, "an unprivileged container, without IPVS", "virtual IPs use nft"} {
		if err != nil || !strings.Contains(string(out), want) || strings.Contains(string(out), "MEMLOCK") {
			t.Fatalf("want %s (%v):\n%s", want, err, out)
		}
	}
}
