package hostrules

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/base/textfile"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// bootFiles are the files below /etc that Debian, Red Hat, Alpine and SUSE load at boot.
var bootFiles = []string{"nftables.conf", "sysconfig/nftables.conf", "nftables.nft", "nftables/rules/main.nft"}

// Limits of the search.
const (
	maxFiles = 256
	maxBytes = 64 << 20 // of one file
)

var (
	includeLine = regexp.MustCompile(`^include\s+"([^"]+)"`)
	tableLine   = regexp.MustCompile(`^table\s+(?:\w+\s+)?([^\s{]+)`)
	deviceLine  = regexp.MustCompile(`hook ingress devices? [= {"]*([^" ,]+)`)
	// unreadable matches what nft(8) prints of the tables of Shoal 1.0, and then rejects.
	unreadable = regexp.MustCompile(`^type (0|integer)$|^elements = \{ ""|@nh,\d+,\d+ != @peers|saddr \S+ masquerade to :|` +
		`^(ct original ip6? daddr \. )?meta l4proto \. ct original proto-dst|\. @ll,48,48|: "` + reserved.DevPlainHost + `"`)
)

// fileWarnings reports the firewall's files that Shoal's tables keep from loading. It follows their includes.
func fileWarnings(etc string, needsDevices func() bool) (out []*warning) {
	patterns, seen := append([]string{}, bootFiles...), map[string]bool{}
	for i := 0; i < len(patterns); i++ {
		pattern := patterns[i]
		if !filepath.IsAbs(pattern) {
			pattern = filepath.Join(etc, pattern)
		}
		paths, _ := filepath.Glob(pattern) // a wrong pattern has no files
		for _, path := range paths {
			if seen[path] || len(seen) == maxFiles {
				continue
			}
			seen[path] = true
			f := scan(path)
			patterns = append(patterns, f.includes...)
			hint := "delete the tables whose names begin with shoal from that file, and test it with 'nft -c -f " + shellcmd.Quote(path) + "'"
			if f.badLine > 0 {
				out = append(out, ofSaved(fmt.Sprintf("%s has tables of an earlier Shoal that nft can't load (line %d), so this machine "+
					"would boot without its firewall", path, f.badLine), hint))
			} else if f.device != "" && needsDevices() {
				out = append(out, ofSaved(fmt.Sprintf("%s has a table of Shoal that names device %s, so this machine boots without its "+
					"firewall if that device comes late", path, f.device), hint))
			}
		}
	}
	return out
}

// file is what matters of a file with rules.
type file struct {
	includes []string
	badLine  int    // the first in Shoal's tables that nft rejects; 0: none
	device   string // a card that these tables name
}

// scan reads a file as far as it can.
func scan(path string) (f file) {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return f
	}
	in, err := os.Open(path)
	if err != nil {
		return f
	}
	defer in.Close()
	text, _ := io.ReadAll(io.LimitReader(in, maxBytes))
	n, ours := 0, false
	for line := range strings.Lines(textfile.Decode(text)) {
		n++
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimSpace(line)
		if m := includeLine.FindStringSubmatch(line); m != nil {
			f.includes = append(f.includes, m[1])
		} else if m := tableLine.FindStringSubmatch(line); m != nil {
			ours = strings.HasPrefix(m[1], "shoal")
		}
		if !ours {
			continue
		}
		if f.badLine == 0 && unreadable.MatchString(line) {
			f.badLine = n
		}
		if m := deviceLine.FindStringSubmatch(line); m != nil && m[1] != "lo" {
			f.device = m[1]
		}
	}
	return f
}

// needsDevices reports whether the kernel rejects a chain at a device that doesn't exist.
func needsDevices() bool {
	chain := nft.At(reserved.OuterOrders)
	chain.Device = "absent"
	probe := nft.Ruleset{Family: nftables.TableFamilyNetdev, Name: "probe", Chains: []nft.Chain{chain}}
	return errors.Is(nl.DoNew(probe.Write), fs.ErrNotExist)
}
