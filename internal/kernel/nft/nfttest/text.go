// Package nfttest compares rule sets with their text.
package nfttest

import (
	"errors"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// Text writes rule sets into a namespace of its own, and compares what the kernel then has, in the
// words of nft(8), with a file. With SHOAL_UPDATE=1 the file is written.
func Text(t *testing.T, file string, sets ...nft.Ruleset) {
	t.Helper()
	var got strings.Builder
	err := nl.DoNew(func() error {
		for _, rs := range sets {
			if err := rs.Write(); err != nil {
				return err
			}
			have, err := nft.Read(rs.Family, rs.Name)
			if err != nil {
				return err
			}
			if fault := rs.Fault(have); fault != "" {
				t.Errorf("table %s, as it was just written: %s", rs.Name, fault)
			}
			got.WriteString(have.Text())
		}
		return nil
	})
	if errors.Is(err, unix.EPERM) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if os.Getenv("SHOAL_UPDATE") != "" {
		if err := os.WriteFile(file, []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("the rules are no longer those of %s (SHOAL_UPDATE=1 updates it):\n%s", file, got.String())
	}
}
