package process

import (
	"errors"
	"os"
	"path/filepath"
	goruntime "runtime"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestReadOnly: with Linux 5.10 and 5.11, which lack mount_setattr(2), what is mounted below
// a directory is read-only all the same, and keeps its other flags.
func TestReadOnly(t *testing.T) {
	needtest.Root(t)
	for name, do := range map[string]func(string) error{"mount_setattr": makeReadOnly, "mount by mount": remountReadOnly} {
		dir := t.TempDir()
		done := make(chan error)
		go func() {
			goruntime.LockOSThread() // and not unlocked: the thread goes with its namespace
			done <- func() error {
				if err := errors.Join(unix.Unshare(unix.CLONE_NEWNS|unix.CLONE_FS), unix.Mount("", "/", "", unix.MS_PRIVATE|unix.MS_REC, "")); err != nil {
					return err
				}
				below := filepath.Join(dir, "a b")
				for _, d := range []string{dir, below} {
					if err := errors.Join(os.MkdirAll(d, 0o755), unix.Mount("tmpfs", d, "tmpfs", unix.MS_NOEXEC|unix.MS_NOSUID, "size=64k")); err != nil {
						return err
					}
				}
				if err := do(dir); err != nil {
					return err
				}
				for _, d := range []string{dir, below} {
					var st unix.Statfs_t
					if err := os.WriteFile(filepath.Join(d, "x"), nil, 0o600); !errors.Is(err, unix.EROFS) {
						t.Errorf("%s: write to %s: %v, want that it is read-only", name, d, err)
					}
					if err := unix.Statfs(d, &st); err != nil || st.Flags&unix.ST_NOEXEC == 0 || st.Flags&unix.ST_NOSUID == 0 {
						t.Errorf("%s: flags of %s: %x, %v", name, d, st.Flags, err)
					}
				}
				return nil
			}()
		}()
		if err := <-done; err != nil {
			t.Fatalf("%s: %v", name, err)
		}
	}
	if err := errors.Join(makeReadOnly("/nonexistent"), remountReadOnly("/nonexistent")); err != nil {
		t.Errorf("of nothing: %v", err)
	}
}
