package shellcmd

import (
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/printable"
)

func TestCommand(t *testing.T) {
	for _, c := range []struct {
		want, format string
		args         []any
	}{
		{`rm --node n1 pg`, "rm --node %s %s", []any{"n1", "pg"}},
		{`add --grant "bind=/srv/my shop" team`, "add --grant %s %s", []any{"bind=/srv/my shop", "team"}},
		{`add "\$(touch ran)"`, "add %s", []any{"$(touch ran)"}},
		{`add "$(printf "bob\047s")"`, "add %s", []any{"bob's"}},
		{`add "node.name != x" ""`, "add %s %s", []any{"node.name != x", ""}},
		{`label "a=b c" NODE`, "label %s=%s NODE", []any{"a", "b c"}},
		{`up --canary 10% --secret-rm abc web`, "up --canary 10%% --%s-rm %.3s %s", []any{"secret", "abcdef", "web"}},
		{`rm --node -n a "b c" -- -d -e`, "rm --node %s %s", []any{"-n", []string{"a", "b c", "-d", "-e"}}},
		{`rm --force -- --all`, "rm --force %s", []any{"--all"}},
		{`move -- -v NODE`, "move %s NODE", []any{"-v"}},
	} {
		if got := Command(c.format, c.args...); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

// TestShellsGetTheWords types quoted words into real shells, as they arrive in a message.
func TestShellsGetTheWords(t *testing.T) {
	pieces := []string{"a", "7", "é", "-", "--", " ", "  ", "\n", "\t", "!", "!!", "!=", "$(echo x)", "${IFS}", "`echo x`", "%s", `\n`,
		"\u202e", "\u00a0", "\u009b", "\ufffd", "{a,b}", "~", "*"}
	words := append([]string{""}, pieces...)
	for c := 1; c < 256; c++ {
		pieces = append(pieces, string([]byte{byte(c)}))
	}
	words = append(words, pieces[len(words)-1:]...)
	random := rand.New(rand.NewPCG(1, 2))
	for range 400 {
		word := ""
		for range 1 + random.IntN(5) {
			word += pieces[random.IntN([]int{24, 150, len(pieces)}[random.IntN(3)])]
		}
		words = append(words, word)
	}
	var script strings.Builder
	for _, word := range words {
		quoted := Quote(word)
		if shown := printable.Line(strings.Join(strings.Fields(quoted), " ")); shown != quoted || strings.Contains(quoted, "'") {
			t.Errorf("a message can't hold %q as %q", word, quoted)
		}
		script.WriteString(`printf '%s\0' ` + quoted + "\n")
	}
	for name, prelude := range map[string]string{"dash": "", "bash": "set -o history -o histexpand\n"} {
		t.Run(name, func(t *testing.T) {
			if _, err := exec.LookPath(name); err != nil {
				t.Skip(err)
			}
			cmd := exec.CommandContext(t.Context(), name)
			cmd.Dir, cmd.Env = t.TempDir(), []string{"LC_ALL=C.UTF-8", "HISTFILE="}
			cmd.Stdin = strings.NewReader(prelude + script.String())
			out, err := cmd.Output()
			got := strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
			if err != nil || len(got) != len(words) {
				t.Fatalf("%d of %d words: %v", len(got), len(words), err)
			}
			for i, word := range words {
				if got[i] != word {
					t.Errorf("%s gives %q, want %q", Quote(word), got[i], word)
				}
			}
		})
	}
}
