package scenarios

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	absent    = regexp.MustCompile(`(?m)^(! (?:await|stdout|stderr) )('[^'\n]*'|\S+)`)
	shortWord = regexp.MustCompile(`^[a-z2-7]{1,3}$`)
)

// wholeWords puts \b around each short word that a scenario wants to be absent. IDs are random letters and digits, and
// one in a hundred contains a given pair of them.
func wholeWords(scenario string) string {
	return absent.ReplaceAllStringFunc(scenario, func(line string) string {
		m := absent.FindStringSubmatch(line)
		words := strings.Split(strings.Trim(m[2], "'"), "|")
		for i, word := range words {
			if shortWord.MatchString(word) {
				words[i] = `\b` + word + `\b`
				line = m[1] + "'" + strings.Join(words, "|") + "'"
			}
		}
		return line
	})
}

func TestWholeWords(t *testing.T) {
	for line, want := range map[string]string{
		`! await 'c3' shoal net inspect app`: `! await '\bc3\b' shoal net inspect app`,
		`! await db look running`:            `! await '\bdb\b' look running`,
		`! stdout pg|later|udp`:              `! stdout '\bpg\b|later|\budp\b'`,
		`! stdout '\bpg\b'`:                  `! stdout '\bpg\b'`,
		`! stderr 'no such network'`:         `! stderr 'no such network'`,
		`! await node2 shoal node ls`:        `! await node2 shoal node ls`,
		`stdout pg`:                          `stdout pg`,
	} {
		if got := wholeWords("mark\n" + line + "\n"); got != "mark\n"+want+"\n" {
			t.Errorf("%s: got %q, want %s", line, got, want)
		}
	}
}

func TestNoAbsentWordFitsIntoAnID(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if want := wholeWords(line); want != line {
				t.Errorf("%s: an ID can contain an absent word: write %s", file, want)
			}
		}
	}
}
