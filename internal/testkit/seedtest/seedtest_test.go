package seedtest

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestGet(t *testing.T) {
	for want, env := range map[uint64][2]string{1: {"", ""}, 2: {"", "2"}, 3: {"3", "2"}} {
		t.Setenv("OWN_SEED", env[0])
		t.Setenv("SHOAL_SEED", env[1])
		if got := Get(t, 1, "OWN_SEED"); got != want {
			t.Errorf("with %q the seed is %d, want %d", env, got, want)
		}
	}
}

var (
	// chance matches a seed from the clock or a process's ID, and the functions of math/rand that seed themselves.
	chance = regexp.MustCompile(`((?i:seed)\w*(, \w+)* ?(:?=|:|\()|rand\.New).*(time\.Now\(\)\.(Unix|Nano)|os\.Getpid)` +
		`|[^.\w]rand\.(N\(|Int\(\)|Int[Nn\d]|Uint|(Exp|Norm)?Float|Perm|Shuffle)`)
	testCode = regexp.MustCompile(`(_test|test/\w+|^(integration|internal/testkit)/.*)\.go$`)
)

func TestChanceIsRecognized(t *testing.T) {
	for line, want := range map[string]bool{
		"seed := uint64(time.Now().UnixNano())":                true,
		"Options{Seed: uint64(os.Getpid())}":                   true,
		"r := rand.New(rand.NewSource(time.Now().UnixNano()))": true,
		"seed, length := rand.Uint64N(1000), time.Minute":      true,
		"r := rand.New(rand.NewPCG(seed, 1))":                  false,
		"n := w.rand.IntN(3)":                                  false,
		"serial, err := rand.Int(rand.Reader, most)":           false,
	} {
		if chance.MatchString(line) != want {
			t.Errorf("%s: want %t", line, want)
		}
	}
}

func TestNoSeedByChance(t *testing.T) {
	tree, files := os.DirFS("../../.."), 0
	err := fs.WalkDir(tree, ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "tmp", "node_modules", "seedtest"}, d.Name()):
			return fs.SkipDir
		case !testCode.MatchString(path):
			return nil
		}
		files++
		text, err := fs.ReadFile(tree, path)
		for i, line := range strings.Split(string(text), "\n") {
			if (strings.Contains(line, "rand.") || strings.Contains(line, "eed")) && chance.MatchString(line) {
				t.Errorf("%s:%d: nobody can repeat these random numbers: take a seed from seedtest.Get", path, i+1)
			}
		}
		return err
	})
	if err != nil || files < 100 {
		t.Errorf("read %d files of tests: %v", files, err)
	}
}
