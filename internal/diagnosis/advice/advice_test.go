package advice

import (
	"go/scanner"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestFor(t *testing.T) {
	if got, want := GiveUpData.For("node2", "pg"), "'shoal volume rm --give-up --node node2 pg'"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	seen := map[string]bool{}
	for _, c := range All() {
		if seen[c.Name] {
			t.Errorf("two commands have the name %s", c.Name)
		}
		seen[c.Name] = true
	}
}

var (
	// proposal finds a quoted command that gets an object's name, by a verb of fmt or by the end of its literal.
	proposal = regexp.MustCompile(`'shoal ([^']*%[^']*|[^']*["` + "`" + `]$)`)
	reads    = regexp.MustCompile(`^(\w+ )?(ps|logs|inspect|trace|attach|show|export|ls|services|history)\b`)
)

// pointers are the texts that look like a proposal, and only name a command.
var pointers = []string{`": 'shoal "`, "'shoal %s update'", "--dns-provider "}

// TestNoAdviceInTexts wants each command that is proposed for an object, and changes it, to be a value of this package.
func TestNoAdviceInTexts(t *testing.T) {
	const root = "../../.."
	skipped := []string{"bin", "integration", "internal/diagnosis/advice", "internal/testkit", "internal/tools", "internal/lab", "tmp", "internal/feature/ui/web"}
	files := 0
	err := filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		switch name := strings.TrimPrefix(path, root+"/"); {
		case err != nil:
			return err
		case d.IsDir() && (slices.Contains(skipped, name) || name == ".git"):
			return filepath.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		source, err := os.ReadFile(path)
		files++
		for _, literal := range literals(source) {
			for _, m := range proposal.FindAllStringSubmatch(literal, -1) {
				if !reads.MatchString(m[1]) && !slices.ContainsFunc(pointers, func(p string) bool { return strings.Contains(literal, p) }) {
					t.Errorf("%s proposes %s': define it in internal/diagnosis/advice, and follow it in a scenario", path, m[0])
				}
			}
		}
		return err
	})
	if err != nil || files < 500 {
		t.Fatalf("%d files were read: %v", files, err)
	}
}

func literals(source []byte) (out []string) {
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile("", -1, len(source)), source, nil, 0)
	for _, kind, text := s.Scan(); kind != token.EOF; _, kind, text = s.Scan() {
		if kind == token.STRING {
			out = append(out, text)
		}
	}
	return out
}
