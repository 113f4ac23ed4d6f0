// Package boltwipe overwrites the pages of a Raft log's file that hold no entry. Bolt leaves deleted data in them until
// it needs them again. The file stays in place, with the room that is reserved for it.
package boltwipe

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"reflect"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	// stride is how many bytes are looked at while the log's writers wait.
	stride = 1 << 20
	// readerWait bounds the wait for a moment without a reader.
	readerWait = 200 * time.Millisecond
)

// FreePages fills the unused pages of an open store with zeros, and syncs the file. The store may be in use.
func FreePages(ctx context.Context, store *raftboltdb.BoltStore) error {
	db, err := databaseOf(store)
	if err != nil {
		return err
	}
	file, err := os.OpenFile(db.Path(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	buffer := make([]byte, stride)
	for at := int64(0); err == nil; at += stride {
		if err = ctx.Err(); err == nil {
			err = wipe(ctx, db, file, at, buffer)
		}
	}
	if errors.Is(err, io.EOF) {
		err = file.Sync()
	}
	return errors.Join(err, file.Close())
}

// databaseOf returns the store's private handle: only it knows which pages are free.
func databaseOf(store *raftboltdb.BoltStore) (*bbolt.DB, error) {
	f := reflect.ValueOf(store).Elem().FieldByName("conn")
	if !f.IsValid() || f.Type() != reflect.TypeFor[*bbolt.DB]() {
		return nil, errors.New("this version of raft-boltdb keeps its database elsewhere")
	}
	return (*bbolt.DB)(f.UnsafePointer()), nil
}

// wipe clears the free pages of one stride, and returns io.EOF after the file's last one.
func wipe(ctx context.Context, db *bbolt.DB, file *os.File, at int64, buffer []byte) error {
	tx, err := db.Begin(true) // keeps writers from taking a free page
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // it has changed nothing
	// An earlier reader may still need pages that are free by now. A later one doesn't.
	for limit := time.Now().Add(readerWait); db.Stats().OpenTxN > 0; {
		if time.Now().After(limit) || !sleep.For(ctx, 100*time.Microsecond) {
			return errors.New("the log is being read all the time")
		}
	}
	n, end := file.ReadAt(buffer, at)
	size := db.Info().PageSize
	zeros := make([]byte, size)
	for i := 0; i+size <= n; i += size {
		page, err := tx.Page(int((at + int64(i)) / int64(size)))
		if err != nil {
			return err
		}
		used := page != nil && page.Type != "free" // beyond the last page are the writes of transactions that have failed
		if used || bytes.Equal(buffer[i:i+size], zeros) {
			continue
		}
		if _, err := file.WriteAt(zeros, at+int64(i)); err != nil {
			return err
		}
	}
	return end
}
