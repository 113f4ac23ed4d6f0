package nltest

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// HasCards reports whether Cable uses virtio-net cards, as it does in a guest of scripts/vm/run --cables.
func HasCards() bool { return os.Getenv("SHOAL_TEST_CABLES") != "" }

// Cable joins two namespaces by devices that are down. These are a veth pair, or two cards: see
// HasCards. The cable is free again when the first namespace is removed.
func Cable(netns, device, otherNetns, otherDevice string) error {
	if !HasCards() {
		return ip("-n", netns, "link", "add", device, "type", "veth", "peer", "name", otherDevice, "netns", otherNetns)
	}
	cables.Lock()
	defer cables.Unlock()
	cards, _ := filepath.Glob(driver + "/virtio*") // the pattern is valid
	// By their numbers, which have the order of scripts/vm/cables.
	slices.SortFunc(cards, func(a, b string) int { return cmp.Or(len(a)-len(b), cmp.Compare(a, b)) })
	for pair := range slices.Chunk(cards, 2) {
		if user := cables.users[pair[0]]; user != "" {
			if _, err := os.Stat(nl.Path(user)); err == nil {
				continue
			}
		}
		cables.users[pair[0]] = netns
		return errors.Join(plug(pair[0], netns, device), plug(pair[1], otherNetns, otherDevice))
	}
	return fmt.Errorf("all %d cables of the guest are in use: raise scripts/vm/run --cables", len(cards)/2)
}

const driver = "/sys/bus/virtio/drivers/virtio_net"

// cables has the namespace that last got each cable's first card. A guest runs one test program at a time.
var cables = struct {
	sync.Mutex
	users map[string]string
}{users: map[string]string{}}

// plug moves a card to a namespace. Its driver takes it anew first. That undoes the settings of earlier
// tests, and gets it back from a removed namespace that closing sockets keep alive.
func plug(card, netns, device string) error {
	for _, step := range []string{"unbind", "bind"} {
		if err := os.WriteFile(filepath.Join(driver, step), []byte(filepath.Base(card)), 0o600); err != nil {
			return err
		}
	}
	names, err := os.ReadDir(card + "/net")
	if err != nil || len(names) != 1 {
		return errors.Join(fmt.Errorf("%s has %d devices, not one", card, len(names)), err)
	}
	return ip("link", "set", "dev", names[0].Name(), "netns", netns, "name", device)
}

func ip(args ...string) error {
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("ip %s: %w: %s", strings.Join(args, " "), err, out)
	}
	return nil
}
