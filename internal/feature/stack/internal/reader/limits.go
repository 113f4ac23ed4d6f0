package reader

import (
	"fmt"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// Limits of a stack's files.
const (
	MaxFile  = 4 << 20  // bytes of one file
	MaxBytes = 16 << 20 // bytes of all files, with aliases, variables, extends and env_file expanded
	MaxDepth = 100      // lists and maps inside one another
	MaxNodes = 200_000  // values of all files, expanded in the same way
	MaxFiles = 100      // files that are included or extended
)

// budget counts what a stack's files expand to.
type budget struct{ bytes, values, scanned int }

// tooMuch is the error of a stack that is beyond a limit.
type tooMuch struct{ error }

// spend counts bytes and values. It fails if their sums pass a limit.
func (b *budget) spend(bytes, values int) error {
	b.bytes, b.values = b.bytes+bytes, b.values+values
	const advice = "when its aliases, variables and ranges of ports are expanded: split it into several stacks"
	switch {
	case b.bytes > MaxBytes:
		return tooMuch{fmt.Errorf("the stack has more than %d MiB %s", MaxBytes>>20, advice)}
	case b.values > MaxNodes:
		return tooMuch{fmt.Errorf("the stack has more than %d values %s", MaxNodes, advice)}
	}
	return nil
}

// spendOn counts a copy of a value.
func (b *budget) spendOn(v any) (err error) {
	switch v := v.(type) {
	case string:
		return b.spend(len(v), 1)
	case []any:
		for _, e := range v {
			err = b.spendOn(e)
		}
	case map[string]any:
		for k, e := range v {
			b.bytes += len(k)
			err = b.spendOn(e)
		}
	}
	if err != nil {
		return err
	}
	return b.spend(0, 1)
}

// scan counts the work of Compose's substitution, which reads the rest of a line again for each variable in it.
func (b *budget) scan(text string) error {
	for line := range strings.Lines(text) {
		b.scanned += len(line) * max(0, strings.Count(line, "${")-1)
	}
	if b.scanned > MaxBytes {
		return tooMuch{fmt.Errorf("the stack has too many variables in long lines: split these lines")}
	}
	return nil
}

var rangeRE = regexp.MustCompile(`(\d{1,5})-(\d{1,5})\b`)

// valuesOfPort is the number of values in the long form of a port.
const valuesOfPort = 5

// spendOnPorts counts the ports of a range like 8000-8010:80.
func (b *budget) spendOnPorts(text string) error {
	most := 0
	for _, m := range rangeRE.FindAllStringSubmatch(text, -1) {
		first, _ := strconv.Atoi(m[1])
		last, _ := strconv.Atoi(m[2])
		most = max(most, last-first)
	}
	return b.spend(0, most*valuesOfPort)
}

// ReadFile returns a file's content. It fails if the file is larger than [MaxFile].
func ReadFile(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	if fi, err := f.Stat(); err == nil && fi.IsDir() {
		return nil, fmt.Errorf("%s is a directory: name a file in it", path)
	}
	return readAll(path, f)
}

func readAll(name string, r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, MaxFile+1))
	if len(b) > MaxFile {
		return nil, tooMuch{fmt.Errorf("%s is larger than %d MiB: put large data into an image or a volume",
			name, MaxFile>>20)}
	}
	return b, err
}
