package stack

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

// textProject has a file of each kind. Its service gets the variables of wantVariables.
var textProject = files{
	"compose.yaml": "# note\nservices:\n  web:\n    image: nginx\n    env_file: a.env\n    environment:\n      C: $C\n      D: $D-é\n",
	"a.env":        "# note\nA=1\nB=é\n",
	".env":         "# note\nC=3\nD=é\n",
}

const wantVariables = "[A=1 B=é C=3 D=é-é]"

func utf16(order unicode.Endianness, mark unicode.BOMPolicy) func(string) string {
	return func(text string) string {
		out, _ := unicode.UTF16(order, mark).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
		return out
	}
}

// TestEncodings: each file of a stack gives the right values, or an error with its name.
func TestEncodings(t *testing.T) {
	replacing := func(old, with string) func(string) string { return strings.NewReplacer(old, with).Replace }
	for name, c := range map[string]struct {
		save      func(string) string
		supported bool
	}{
		"CRLF":                  {replacing("\n", "\r\n"), true},
		"byte order mark":       {func(text string) string { return "\ufeff" + text }, true},
		"UTF-16LE":              {utf16(unicode.LittleEndian, unicode.UseBOM), true},
		"UTF-16BE":              {utf16(unicode.BigEndian, unicode.UseBOM), true},
		"UTF-16 without a mark": {utf16(unicode.LittleEndian, unicode.IgnoreBOM), false},
		"Latin-1":               {replacing("é", "\xe9"), false},
		"CR":                    {replacing("\n", "\r"), false},
		"CR CR LF":              {replacing("\n", "\r\r\n"), false},
		"inner mark":            {replacing("note\n", "note\n\ufeff"), false},
		"marks on all lines":    {replacing("\n", "\n\ufeff"), false},
	} {
		for file, text := range textProject {
			for _, compose := range []bool{false, true} {
				t.Run(fmt.Sprint(name, "/", file, "/", compose), func(t *testing.T) {
					project := files{file: c.save(text)}
					got, err := variablesOf(t, project, compose)
					refused := err != nil && !c.supported && strings.Contains(err.Error(), file+":")
					if !refused && got != wantVariables {
						t.Errorf("got %s, %v", got, err)
					}
				})
			}
		}
	}
}

// variablesOf returns the variables of textProject's service, with some files replaced.
func variablesOf(t *testing.T, replaced files, compose bool) (string, error) {
	project := maps.Clone(textProject)
	maps.Copy(project, replaced)
	t.Chdir(written(t, project))
	f, err := Load(t.Context(), Options{Files: []string{"compose.yaml"}, Compose: compose})
	if err != nil {
		return "", err
	}
	o, err := f.Objects("shop")
	if err != nil {
		return "", err
	}
	return fmt.Sprint(o.Services[0].Spec.TaskTemplate.ContainerSpec.Env), nil
}
