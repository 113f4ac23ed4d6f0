package reader

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// source is a stack file as it was read, with the places of its keys.
type source struct {
	name string       // as the user wrote it
	text []byte       // UTF-8
	docs []*yaml.Node // the mapping of each document that isn't empty
	// rest is the error of a document after the first.
	rest error
	// named is set if the user named the file. Other files are included or extended.
	named bool
	// only has the services that count in a file that is only extended. It is nil for other files.
	only map[string]bool

	mappings map[*yaml.Node]*mapping
}

// parseSource parses a file, without expanding its aliases.
func parseSource(name string, b []byte) (*source, error) {
	s := &source{name: name, text: []byte(textfile.Decode(b)), mappings: map[*yaml.Node]*mapping{}}
	for dec := yaml.NewDecoder(bytes.NewReader(s.text)); s.rest == nil; {
		var doc yaml.Node
		err := dec.Decode(&doc)
		switch {
		case errors.Is(err, io.EOF) && len(s.docs) == 0:
			return nil, fmt.Errorf("%s is empty: a stack file begins with 'services:'", name)
		case errors.Is(err, io.EOF):
			return s, nil
		case err != nil:
			s.rest = s.syntax(err)
		case len(doc.Content) == 0 || doc.Content[0].Tag == "!!null":
		case doc.Content[0].Kind != yaml.MappingNode:
			s.rest = s.errorf(doc.Content[0], "this is not a stack file: begin it with 'services:'")
		default:
			if err := s.limits(&doc); err != nil {
				return nil, err
			}
			s.docs = append(s.docs, doc.Content[0])
		}
	}
	if len(s.docs) == 0 {
		return nil, s.rest
	}
	return s, nil
}

// Merges reports whether the stack has several files, or a file with several documents.
func (ss Sources) Merges() bool {
	return len(ss) > 1 || slices.ContainsFunc(ss, func(s *source) bool { return len(s.docs) > 1 })
}

// at returns FILE:LINE of a node.
func (s *source) at(n *yaml.Node) string { return fmt.Sprintf("%s:%d", s.name, n.Line) }

func (s *source) errorf(n *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("%s: %w", s.at(n), fmt.Errorf(format, args...))
}

var lineRE = regexp.MustCompile(`\bline (\d+)\b(, column \d+)?:? ?`)

var anchorRE = regexp.MustCompile(`unknown anchor '(.*)' referenced`)

// unreadableRE matches the errors of the parser for bytes that aren't text.
var unreadableRE = regexp.MustCompile(`UTF-8|Unicode character$|control characters`)

// syntax adds file and line to an error of the parser, and names a tab that caused it.
func (s *source) syntax(err error) error {
	text := strings.TrimSpace(strings.TrimPrefix(err.Error(), "yaml: "))
	line := 0
	if m := lineRE.FindStringSubmatch(text); m != nil {
		line, _ = strconv.Atoi(m[1])
		text = strings.Replace(text, m[0], "", 1)
	}
	lines := bytes.Split(s.text, []byte("\n"))
	if unreadableRE.MatchString(text) { // the parser names no line
		return fmt.Errorf("%s:%d: %s: save the file as UTF-8 text", s.name, max(s.failsAt(err), 1), text)
	}
	if m := anchorRE.FindStringSubmatch(text); m != nil { // the parser names no line
		line = 1 + slices.IndexFunc(lines, func(l []byte) bool { return bytes.Contains(l, []byte("*"+m[1])) })
		text = fmt.Sprintf("the alias *%s has no anchor: write &%[1]s above it, in the same file", m[1])
	}
	// The parser names the line that it was at, or the one where what it read began.
	for _, n := range []int{line, line + 1, line - 1} {
		if n >= 1 && n <= len(lines) && indentedByTab(lines[n-1]) {
			return fmt.Errorf("%s:%d: the line is indented with a tab: use spaces", s.name, n)
		}
	}
	if n := slices.IndexFunc(lines, indentedByTab); n >= 0 && strings.Contains(text, "cannot start any token") {
		return fmt.Errorf("%s:%d: the line is indented with a tab: use spaces", s.name, n+1)
	}
	if n := slices.IndexFunc(lines, fenced); n >= 0 {
		return fmt.Errorf("%s:%d: the line is not YAML: remove the ``` around the file", s.name, n+1)
	}
	if n := s.noBreakSpace(); n > 0 {
		return fmt.Errorf("%s:%d: %s", s.name, n, noBreakText)
	}
	if strings.HasPrefix(text, "did not find expected") { // the parser names the beginning of the mapping or list
		line = max(line, s.failsAt(err))
		text += ": check the indentation and the quotes"
	}
	return fmt.Errorf("%s:%d: %s", s.name, max(line, 1), text)
}

// failsAt returns the first line with which the beginning of the file has an error of the parser. It returns 0 for
// a large file, because it parses the file many times.
func (s *source) failsAt(err error) int {
	if len(s.text) > 256<<10 {
		return 0
	}
	lines := bytes.SplitAfter(s.text, []byte("\n"))
	return sort.Search(len(lines), func(n int) bool {
		for dec := yaml.NewDecoder(bytes.NewReader(bytes.Join(lines[:n], nil))); ; {
			if got := dec.Decode(new(yaml.Node)); got != nil {
				return got.Error() == err.Error()
			}
		}
	})
}

func fenced(l []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(l), []byte("```")) }

// noBreakSpace is the first line in which such a space is where YAML wants one of its own: in
// front of the line's text, or behind a colon or dash. It is 0 if there is none.
func (s *source) noBreakSpace() int {
	at := noBreakRE.FindIndex(s.text)
	if at == nil {
		return 0
	}
	return 1 + bytes.Count(s.text[:at[1]], []byte("\n"))
}

const noBreakText = "the line has a no-break space, probably copied from a web page: type a normal space instead"

var noBreakRE = regexp.MustCompile(`(?m)^[ ]*(- |[A-Za-z0-9_.-]+ *:)?[ ]*\x{a0}`)

func indentedByTab(l []byte) bool {
	rest := bytes.TrimLeft(l, " \t")
	return len(rest) > 0 && rest[0] != '#' && rest[0] != '\r' && bytes.IndexByte(l[:len(l)-len(rest)], '\t') >= 0
}

// limits refuses what would take too much memory when its aliases are expanded.
func (s *source) limits(doc *yaml.Node) error {
	sizes := map[*yaml.Node]int{} // -1 while a node is being counted
	var count func(n *yaml.Node, depth int) (int, error)
	count = func(n *yaml.Node, depth int) (int, error) {
		if depth > 2*MaxDepth {
			return 0, fmt.Errorf("%s:%d: lists and maps are nested more than %d levels deep", s.name, n.Line, MaxDepth)
		}
		if size, known := sizes[n]; known {
			if size < 0 {
				return 0, fmt.Errorf("%s:%d: the alias refers to itself", s.name, n.Line)
			}
			return size, nil
		}
		sizes[n] = -1
		size := 1
		for _, c := range append(slices.Clip(n.Content), n.Alias) {
			if c == nil {
				continue
			}
			more, err := count(c, depth+1)
			if err != nil {
				return 0, err
			}
			if size += more; size > MaxNodes {
				return 0, fmt.Errorf("%s:%d: the file has more than %d values when its aliases are expanded", s.name, n.Line,
					MaxNodes)
			}
		}
		sizes[n] = size
		return size, nil
	}
	_, err := count(doc, 0)
	return err
}
