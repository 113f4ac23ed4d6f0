package volume

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// TestNFS has two nodes share a volume of a real NFS server, which needs the kernel of the
// virtual machine.
func TestNFS(t *testing.T) {
	if os.Getenv("SHOAL_TEST_VM") == "" {
		t.Skip("needs a kernel with nfsd: runs in the virtual machine")
	}
	exported := t.TempDir()
	if err := unix.Mount("tmpfs", exported, "tmpfs", 0, ""); err != nil { // an overlay can't be exported
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(exported, unix.MNT_DETACH) })
	const server = `modprobe nfsd && modprobe nfsv4 && mount -t nfsd nfsd /proc/fs/nfsd && echo 10 > /proc/fs/nfsd/nfsv4gracetime &&
mkdir -p "$0/data" && chmod 755 "$0" && exportfs -o rw,no_root_squash,insecure,fsid=0,no_subtree_check "127.0.0.1:$0" && rpc.mountd -N 3 && rpc.nfsd -N 3 4`
	if out, err := exec.Command("sh", "-c", server, exported).CombinedOutput(); err != nil {
		t.Fatalf("start the NFS server: %v: %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("rpc.nfsd", "0").Run() })

	image := t.TempDir()
	for i := range 100 {
		if err := os.WriteFile(filepath.Join(image, fmt.Sprint(i)), []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	options := map[string]string{"type": "nfs", "device": ":/data", "o": "addr=localhost,rw"}
	var fills atomic.Int32
	var wg sync.WaitGroup
	nodes := []*Store{{Dir: t.TempDir()}, {Dir: t.TempDir()}}
	for _, s := range nodes {
		t.Cleanup(func() { _ = unmount(s.data("site")) })
		wg.Go(func() {
			v, release, err := s.Use(t.Context(), Volume{Name: "site", Options: options}, func(ctx context.Context, to string) (bool, error) {
				fills.Add(1)
				return true, Copy(ctx, image, to)
			})
			if err != nil {
				t.Error(err)
				return
			}
			defer release()
			var fs unix.Statfs_t
			es, err := entries(v.Path)
			if err := errors.Join(err, unix.Statfs(v.Path, &fs)); err != nil || fs.Type != unix.NFS_SUPER_MAGIC || len(es) != 100 {
				t.Errorf("%d files on a file system of type %x, %v", len(es), fs.Type, err)
			}
		})
	}
	wg.Wait()
	if n := fills.Load(); n != 1 {
		t.Errorf("filled %d times", n)
	}
	for _, s := range nodes {
		if err := s.Remove("site"); err != nil {
			t.Error(err)
		}
	}
	if es, err := os.ReadDir(filepath.Join(exported, "data")); err != nil || len(es) != 100 {
		t.Errorf("the server has %d files after the volumes are removed, %v", len(es), err)
	}
	options["device"] = ":/nothing"
	_, _, err := nodes[0].Use(t.Context(), Volume{Name: "wrong", Options: options}, nil)
	if err == nil || !strings.Contains(err.Error(), "volume wrong: mount :/nothing (type nfs") || !strings.Contains(err.Error(), "no such file") {
		t.Errorf("of a directory that is not there: %v", err)
	}
}
