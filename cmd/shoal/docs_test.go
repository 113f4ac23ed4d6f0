package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const repo = "../../"

// TestDocs tries every link, command, flag, make target and path that the docs name.
func TestDocs(t *testing.T) {
	pages := map[string]string{}
	err := filepath.WalkDir(repo, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() && slices.Contains([]string{".git", "bin", "tmp", "testdata", "node_modules"}, d.Name()) {
			return cmpErr(err, fs.SkipDir)
		}
		if strings.HasSuffix(path, ".md") && path != repo+"internal/tools/bench/page.md" {
			b, err := os.ReadFile(path)
			pages[path] = string(b)
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(pages) < 20 {
		t.Fatalf("found %d pages, want all of docs/", len(pages))
	}
	d := docs{pages: pages, flags: map[string]bool{}, root: commandTree(nil, nil, nil)}
	d.collect(d.root)
	makefile, err := os.ReadFile(repo + "Makefile")
	if err != nil {
		t.Fatal(err)
	}
	suites, err := os.ReadFile(repo + "scripts/suites.txt") // the Makefile has a target for each
	if err != nil {
		t.Fatal(err)
	}
	d.makefile = string(makefile) + regexp.MustCompile(`(?m)^suite ([^: ]+) `).ReplaceAllString(string(suites), "test-$1:")
	commands := 0
	for path, text := range pages {
		name := strings.TrimPrefix(path, repo)
		fail := func(format string, args ...any) { t.Errorf(name+": "+format, args...) }
		prose := d.block(text, func(line string) {
			for _, c := range shoalCommands(line) {
				commands++
				if err := try(d.root, c); err != nil {
					fail("%s: %v", line, err)
				}
			}
			d.makes(line, fail)
		})
		d.links(path, prose, fail)
		for _, m := range codeSpan.FindAllStringSubmatch(prose, -1) {
			commands += d.span(m[1], fail)
		}
	}
	// The example is compiled with the tree.
	example, err := os.ReadFile(repo + "examples/api/main.go")
	if err != nil || !strings.Contains(pages[repo+"docs/reference/api.md"], "```go\n"+string(example)+"```\n") {
		t.Errorf("docs/reference/api.md does not have examples/api/main.go as it is: %v", err)
	}
	if commands < 200 {
		t.Errorf("found %d commands in the docs: the search for them is broken", commands)
	}
}

func cmpErr(err, or error) error {
	if err != nil {
		return err
	}
	return or
}

type docs struct {
	root     *cobra.Command
	pages    map[string]string
	flags    map[string]bool // of any command, with their dashes
	makefile string
}

func (d *docs) collect(c *cobra.Command) {
	add := func(f *pflag.Flag) { d.flags["--"+f.Name] = true }
	c.InitDefaultHelpFlag()
	c.LocalFlags().VisitAll(add)
	for _, s := range c.Commands() {
		d.collect(s)
	}
}

var (
	codeSpan = regexp.MustCompile("`([^`\n]+)`")
	link     = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fence    = regexp.MustCompile(`^\s*` + "```")
	makeGoal = regexp.MustCompile(`(?:^|[\s(&;])make (?:-s )?([a-z][a-z0-9-]*)`)
	wholeArg = regexp.MustCompile(`^--[a-z][a-z0-9-]+`)
	goName   = regexp.MustCompile(`(\.[A-Z]\w*)+$`) // after the path of a package
)

// block passes on the lines of code blocks, with those that end in \ joined, and
// returns the rest.
func (d *docs) block(text string, line func(string)) string {
	var prose strings.Builder
	in, joined := false, ""
	for l := range strings.Lines(text) {
		l = strings.TrimRight(l, "\n")
		switch {
		case fence.MatchString(l):
			in = !in
		case !in && !strings.HasPrefix(l, "    "):
			prose.WriteString(l + "\n")
		case strings.HasSuffix(l, `\`):
			joined += strings.TrimSuffix(l, `\`)
		default:
			line(joined + l)
			joined = ""
		}
	}
	return prose.String()
}

// links checks that linked files and headings exist.
func (d *docs) links(path, prose string, fail func(string, ...any)) {
	for _, m := range link.FindAllStringSubmatch(prose, -1) {
		file, anchor, _ := strings.Cut(m[1], "#")
		if strings.Contains(file, "://") {
			continue
		}
		to := path
		if file != "" {
			to = filepath.Join(filepath.Dir(path), file)
		}
		if _, err := os.Stat(to); err != nil {
			fail("link to %s: %v", m[1], err)
			continue
		}
		if anchor != "" && !slices.Contains(anchors(d.pages[repo+strings.TrimPrefix(filepath.Clean(to), filepath.Clean(repo)+"/")]), anchor) {
			fail("link to %s: there is no such heading", m[1])
		}
	}
}

// anchors returns the names that GitHub gives a page's headings.
func anchors(page string) []string {
	var out []string
	for _, m := range heading.FindAllStringSubmatch(page, -1) {
		out = append(out, strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || r >= '0' && r <= '9' || r >= 'a' && r <= 'z' || r > 127:
				return r
			}
			return -1
		}, strings.ToLower(m[1])))
	}
	return out
}

// makes checks that make's targets exist.
func (d *docs) makes(line string, fail func(string, ...any)) {
	line, _, _ = strings.Cut(line, " #")
	for _, m := range makeGoal.FindAllStringSubmatch(line, -1) {
		if !regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(m[1]) + `:`).MatchString(d.makefile) {
			fail("%s: the Makefile has no target %s", line, m[1])
		}
	}
}

// span checks a piece of code within a sentence: a command, a flag, or a path of this
// repository. It returns the number of commands.
func (d *docs) span(s string, fail func(string, ...any)) int {
	top, _, _ := strings.Cut(s, "/")
	switch {
	case strings.HasPrefix(s, "shoal "):
		// A sentence may name a flag without its value.
		if err := try(d.root, strings.Fields(s)[1:]); err != nil && !strings.HasPrefix(err.Error(), "flag needs an argument") {
			fail("`%s`: %v", s, err)
		}
		return 1
	case strings.HasPrefix(s, "make "):
		d.makes(s, fail)
	case wholeArg.MatchString(s):
		if f := wholeArg.FindString(s); !d.flags[f] && !strings.Contains(s, "…") && !slices.Contains(othersFlags, f) {
			fail("`%s`: no command has this flag", s)
		}
	case strings.Contains(s, "/") && !strings.ContainsAny(s, " *…<>{") && slices.Contains(trees, top):
		if _, err := os.Stat(repo + goName.ReplaceAllString(s, "")); err != nil {
			fail("`%s` is not in the repository", s)
		}
	}
	return 0
}

// othersFlags are flags of other programs that the docs name.
var othersFlags = []string{"--blkio-weight", "--generic-resource", "--keep"}

// trees are directories whose paths the docs cite.
var trees = []string{"agent", "api", "bench", "client", "cmd", "control", "deploy", "dns", "docs", "examples", "gossip", "ingress", "integration", "internal", "ipam", "lab", "overlay", "peer", "reconcile", "runtime", "scripts", "spec", "vip", "vm"}

// shoalCommands finds the commands of shoal in a line of a shell, or of a session with
// prompts, and returns their arguments.
func shoalCommands(line string) [][]string {
	line, _, _ = strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "# "), " #") // a prompt; a comment
	var out [][]string
	words := shellWords(line)
	for i, w := range words {
		if w != "shoal" && w != "bin/shoal" {
			continue
		}
		before := ""
		if i > 0 {
			before = words[i-1]
		}
		// A command begins a line, or follows a prompt, a separator or another command.
		if before != "" && !slices.Contains([]string{"|", ";", "&&", "--", "make", "sudo"}, before) && !strings.HasSuffix(before, "$") && !strings.HasSuffix(before, "#") {
			continue
		}
		args := words[i+1:]
		if end := slices.IndexFunc(args, func(a string) bool { return slices.Contains([]string{"|", ";", "&&", "&", ">", "<"}, a) }); end >= 0 {
			args = args[:end]
		}
		out = append(out, args)
	}
	return out
}

// shellWords splits a line as a shell does, as far as the docs need it. Separators are
// words of their own.
func shellWords(line string) []string {
	var out []string
	var word strings.Builder
	quote, has := rune(0), false
	end := func() {
		if has {
			out = append(out, word.String())
		}
		word.Reset()
		has = false
	}
	for _, r := range line {
		switch {
		case quote != 0 && r == quote:
			quote = 0
		case quote != 0:
			word.WriteRune(r)
		case r == '\'' || r == '"':
			quote, has = r, true
		case r == ' ' || r == '\t':
			end()
		case r == '|' || r == ';':
			end()
			out = append(out, string(r))
		default:
			word.WriteRune(r)
			has = true
		}
	}
	end()
	return out
}

// try parses a command of shoal without running it. An argument "…" stands for more.
func try(root *cobra.Command, args []string) error {
	args = slices.DeleteFunc(slices.Clone(args), func(a string) bool { return a == "…" })
	if len(args) == 0 {
		return nil
	}
	cmd, rest, err := root.Find(args)
	if err != nil {
		return err
	}
	if cmd == root && !strings.HasPrefix(args[0], "-") {
		return fmt.Errorf("shoal has no command %q", args[0])
	}
	if cmd.HasSubCommands() && len(rest) > 0 && !strings.HasPrefix(rest[0], "-") {
		return fmt.Errorf("'%s' has no command %q", cmd.CommandPath(), rest[0])
	}
	cmd.InitDefaultHelpFlag()
	return cmd.ParseFlags(rest)
}
