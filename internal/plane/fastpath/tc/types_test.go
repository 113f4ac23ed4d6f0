package tc

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

func TestTypesAreKeptBriefly(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		c := typeCache{dir: t.TempDir()}
		first := c.get()
		if c.get() != first {
			t.Error("two loads in a row read the types twice")
		}
		if err := os.WriteFile(filepath.Join(c.dir, "nf_nat"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		second := c.get()
		if second == first {
			t.Error("the types are kept though a module was loaded")
		}
		time.Sleep(keepTypes)
		synctest.Wait()
		if c.get() == second {
			t.Errorf("the types are kept after %s", keepTypes)
		}
	})
}
