package container

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
)

func TestVolumeOfTheUserKeepsItsOwner(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can change owners")
	}
	for _, c := range []struct {
		user, imageOwner int
		imageMode        os.FileMode
		want             string
	}{
		{1000, 0, 0o755, "775 1000:1001"},
		{0, 0, 0o755, "755 0:0"},
		{999, 0, 0o755, "755 0:0"},
		{1000, 999, 0o700, "700 999:0"},
		{1000, 0, 0o777, "777 0:0"},
	} {
		volume, filled := t.TempDir(), t.TempDir()
		err := errors.Join(os.Chown(volume, 1000, 1001), os.Chmod(volume, 0o770), os.Chown(filled, c.imageOwner, 0), os.Chmod(filled, c.imageMode),
			keepOwner(volume, filled, c.user))
		var st syscall.Stat_t
		if err := errors.Join(err, syscall.Stat(filled, &st)); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%o %d:%d", st.Mode&0o7777, st.Uid, st.Gid); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}
