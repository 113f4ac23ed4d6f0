// Package nltest has network namespaces for tests.
package nltest

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/leftover"
	"github.com/shoalnet/shoal/spec"
)

// Prefix returns a beginning for the names of a test's namespaces, which nothing else has. Those
// that are still there at the end of the test fail it, and are removed. If the test is killed,
// the next one removes them.
func Prefix(t testing.TB, kind string) string {
	t.Helper()
	prefix := kind + spec.NewID()[:5]
	if os.Geteuid() != 0 {
		return prefix // no namespace can be created
	}
	if err := leftover.Sweep("netns", remove); err != nil {
		t.Error(err)
	}
	release, err := leftover.Hold("netns", prefix)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if left, _ := nl.List(prefix); len(left) > 0 {
			t.Errorf("network namespaces are left: %s", strings.Join(left, ", "))
		}
		if err := remove(prefix); err != nil {
			t.Error(err)
			return
		}
		release()
	})
	return prefix
}

func remove(prefix string) error {
	names, err := nl.List(prefix)
	for _, n := range names {
		err = errors.Join(err, nl.Remove(n))
	}
	return err
}

// Add creates a namespace, and removes it at the end of the test.
func Add(t testing.TB, name string) {
	t.Helper()
	if err := nl.Create(name); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := nl.Remove(name); err != nil {
			t.Error(err)
		}
	})
}

// Join lays a [Cable] between two namespaces.
func Join(t testing.TB, netns, device, otherNetns, otherDevice string) {
	t.Helper()
	if err := Cable(netns, device, otherNetns, otherDevice); err != nil {
		t.Fatal(err)
	}
}
