package diskwatch

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestDiskWithoutInodes(t *testing.T) {
	dir := t.TempDir()
	found := make(chan Fault, 1)
	go func() {
		defer close(found)
		runtime.LockOSThread() // the thread and its mounts end with this goroutine
		if unix.Unshare(unix.CLONE_NEWNS) != nil || unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "") != nil ||
			unix.Mount("tmpfs", dir, "tmpfs", 0, "size=8m,nr_inodes=8") != nil {
			return
		}
		for i := range 8 {
			_ = os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), nil, 0o600) // the last ones fail
		}
		w := New(dir, "0")
		w.note(w.probe(true), true, time.Now())
		found <- w.Fault()
	}()
	f, ok := <-found
	if !ok {
		t.Skip("can't mount a file system")
	}
	if f.State != Full || !strings.Contains(f.Text, "no free inodes") {
		t.Errorf("%+v", f)
	}
}
