package boltwipe

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

func entry(i uint64, word string) *raft.Log {
	return &raft.Log{Index: i, Term: 1, Data: bytes.Repeat(fmt.Appendf(nil, "%s-%d ", word, i), int(i*i%3000)+1)}
}

// TestFreePages wipes beside a writer and a reader. Deleted entries leave the file, and all others stay.
func TestFreePages(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log.db")
	store, err := raftboltdb.New(raftboltdb.Options{Path: path, NoSync: true})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Error(err)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	const deleted, first, last = 400, 450, 500
	has := func(i uint64) {
		var l raft.Log
		must(store.GetLog(i, &l))
		if !bytes.Equal(l.Data, entry(i, "kept").Data) {
			t.Errorf("entry %d has changed", i)
		}
	}
	for i := uint64(1); i <= first; i++ {
		must(store.StoreLog(entry(i, map[bool]string{true: "gone", false: "kept"}[i <= deleted])))
	}
	must(store.DeleteRange(1, deleted))
	if b, _ := os.ReadFile(path); len(b) < 2*stride || !bytes.Contains(b, []byte("gone")) {
		t.Fatalf("the file of %d bytes has nothing to wipe", len(b))
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := uint64(first + 1); i <= last; i++ {
			must(store.StoreLog(entry(i, "kept")))
			has(i - 40)
		}
	})
	must(FreePages(t.Context(), store))
	wg.Wait()
	must(store.Close())
	if b, _ := os.ReadFile(path); bytes.Contains(b, []byte("gone")) {
		t.Error("the file still has deleted entries")
	}
	if store, err = raftboltdb.NewBoltStore(path); err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for i := uint64(deleted + 1); i <= last; i++ {
		has(i)
	}
	db, err := databaseOf(store)
	must(err)
	must(db.View(func(tx *bbolt.Tx) error {
		for err := range tx.Check() {
			must(err)
		}
		return nil
	}))
}
