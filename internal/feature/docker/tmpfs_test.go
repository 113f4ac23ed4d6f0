package docker

import (
	"os"
	"testing"

	"github.com/moby/moby/api/types/mount"
)

// TestTmpfsMode checks the bits above 0777, which Docker's clients send as in chmod(2).
func TestTmpfsMode(t *testing.T) {
	for sent, want := range map[os.FileMode]uint32{0o700: 0o700, 0o1777: 0o1777, 0o2770: 0o2770, 0o777 | os.ModeSticky: 0o1777} {
		m, err := toMount(mount.Mount{Type: mount.TypeTmpfs, Target: "/t", TmpfsOptions: &mount.TmpfsOptions{Mode: sent}}, t.Errorf)
		if err != nil || m.Mode != want {
			t.Errorf("mode %o became %o, error %v, want %o", uint32(sent), m.Mode, err, want)
		}
	}
}
