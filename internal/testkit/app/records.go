package app

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
)

// Record returns a record: the ID of a server's run, and a number that counts from 1.
func Record(run string, number int) string { return fmt.Sprintf("%s_%06d", run, number) }

// RunOf returns the ID of the run that has written a record.
func RunOf(record string) string { return record[:runLength] }

const runLength = 8

var wholeRecord = regexp.MustCompile(`[A-Z2-7]{8}_\d{6}$`)

// Numbered returns the whole records among a file's lines. A full disk can leave a part of one before the next.
func Numbered(lines []string) []string {
	records := make([]string, 0, len(lines))
	for _, line := range lines {
		if len(line) != len(Record("", 0))+runLength {
			line = wholeRecord.FindString(line)
		}
		if line != "" {
			records = append(records, line)
		}
	}
	return records
}

// Records returns the records of a data file. A file that can't be read has none.
func Records(file string) []string {
	b, _ := os.ReadFile(file)
	return strings.Fields(string(b))
}

// dataFile is a server's file of records.
type dataFile struct {
	name    string
	witness *witness
	open    *os.File // nil: the server doesn't write
	locked  bool     // another server had it open for writing
	written int
}

func (p Process) openData(w *witness) (*dataFile, error) {
	f := &dataFile{name: p.Path(cmp.Or(p.Env["FILE"], DataFile)), witness: w}
	if p.Env["DATA"] != "rw" {
		return f, nil
	}
	err := os.MkdirAll(filepath.Dir(f.name), 0o755)
	if err == nil {
		f.open, err = os.OpenFile(f.name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644)
	}
	if err != nil {
		return nil, err
	}
	f.locked = syscall.Flock(int(f.open.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil
	return f, nil
}

func (f *dataFile) close() {
	if f.open != nil {
		// Closing isn't enough in a process that starts others: they share the lock until their exec.
		_ = syscall.Flock(int(f.open.Fd()), syscall.LOCK_UN)
		f.open.Close()
	}
}

// read tells the witness what the server would serve.
func (f *dataFile) read(ctx context.Context) {
	if f.witness.conn != nil && ctx.Err() == nil { // a killed server hasn't waited for the witness
		f.witness.tell(ctx, Report{Event: Read, Records: Records(f.name)})
	}
}

// write adds a record if the server writes, and then reads the file.
func (f *dataFile) write(ctx context.Context) error {
	if f.open != nil {
		f.written++
		record := Record(f.witness.run, f.written)
		if _, err := fmt.Fprintln(f.open, record); err != nil {
			return err
		}
		f.witness.tell(ctx, Report{Event: Wrote, Records: []string{record}})
	}
	f.read(ctx)
	return nil
}
