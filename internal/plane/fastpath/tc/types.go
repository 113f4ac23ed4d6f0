package tc

import (
	"os"
	"slices"
	"sync"
	"time"

	"github.com/cilium/ebpf/btf"
)

// keepTypes is how long the kernel's types stay in memory after they were read. They take some megabytes.
const keepTypes = 20 * time.Second

// kernelTypes serves all loads of programs. Reading the types takes about as long as a load, and loads come in
// bursts: when an agent starts, and when a stack brings its networks.
var kernelTypes = typeCache{dir: "/sys/kernel/btf"}

// typeCache keeps the types of the kernel and its modules for keepTypes.
type typeCache struct {
	dir string // has a file for each loaded module

	mu      sync.Mutex
	types   *btf.Cache // nil: none are kept
	modules []os.DirEntry
}

// get returns the types. It begins a new btf.Cache after a module was loaded, because that lists the modules only once.
func (c *typeCache) get() *btf.Cache {
	modules, err := os.ReadDir(c.dir)
	if err != nil {
		return btf.NewCache()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.types == nil || !slices.EqualFunc(modules, c.modules, func(a, b os.DirEntry) bool { return a.Name() == b.Name() }) {
		c.types, c.modules = btf.NewCache(), modules
		time.AfterFunc(keepTypes, c.forget)
	}
	return c.types
}

func (c *typeCache) forget() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.types, c.modules = nil, nil
}
