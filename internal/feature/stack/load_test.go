package stack

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"

	"github.com/shoalnet/shoal/internal/feature/stack/internal/reader"
)

// written puts files into a folder, and returns it.
func written(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// asked is what files ask for, as text.
func asked(t *testing.T, o Options) (string, error) {
	t.Helper()
	f, err := Load(t.Context(), o)
	if err != nil {
		return "", err
	}
	objects, err := f.Objects("shop")
	if err != nil {
		return "", err
	}
	for i := range objects.Services {
		objects.Services[i].Place = ""
	}
	for i := range objects.Needs {
		objects.Needs[i].Place = ""
	}
	b, err := json.MarshalIndent(objects, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return string(b), nil
}

const shop = `services:
  web:
    image: nginx:1
    environment:
      GREETING: hello
    deploy:
      replicas: 2
`

// TestForms: a file says the same in each form in which people save it.
func TestForms(t *testing.T) {
	want, err := asked(t, Options{Files: []string{"-"}, Stdin: strings.NewReader(shop)})
	if err != nil || !strings.Contains(want, `"GREETING=hello"`) || !strings.Contains(want, `"Replicas": 2`) || !strings.Contains(want, "shop_default") {
		t.Fatalf("%v: %s", err, want)
	}
	encoded := func(e encoding.Encoding, text string) string {
		out, err := e.NewEncoder().String(text)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	windows := strings.ReplaceAll(shop, "\n", "\r\n")
	for name, text := range map[string]string{
		"CRLF":             windows,
		"CR":               strings.ReplaceAll(shop, "\n", "\r"),
		"byte order mark":  "\ufeff" + windows,
		"UTF-16LE":         encoded(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), windows),
		"UTF-16BE":         encoded(unicode.UTF16(unicode.BigEndian, unicode.UseBOM), windows),
		"version 3":        "version: '3'\n" + shop,
		"version 3.8":      "version: \"3.8\"\n\n" + shop,
		"version 2.4":      "version: 2.4 # old\n" + shop,
		"version and mark": "\ufeffversion: \"3.8\"\r\n" + windows,
		"document marks":   "---\n" + shop + "...\n",
		"no last line end": strings.TrimSuffix(shop, "\n"),
		"spaces behind":    strings.ReplaceAll(shop, "\n", "  \n"),
		"name":             "name: other\n" + shop,
		"x- keys":          "x-note: hi\n" + shop + "    x-more: {a: 1}\n",
		"anchors":          "x-env: &env {GREETING: hello}\nx-base: &base {image: 'nginx:1', environment: *env}\nservices:\n  web:\n    <<: *base\n    deploy: {replicas: 2}\n",
		"JSON":             `{"services": {"web": {"image": "nginx:1", "environment": ["GREETING=hello"], "deploy": {"replicas": 2}}}}`,
		"docker compose config": `name: shop
services:
  web:
    command: null
    deploy:
      replicas: 2
      placement: {}
    entrypoint: null
    environment:
      GREETING: hello
    image: nginx:1
    networks:
      default: null
networks:
  default:
    name: shop_default
`,
	} {
		t.Run(name, func(t *testing.T) {
			dir := written(t, map[string]string{"shop.yml": text})
			got, err := asked(t, Options{Files: []string{filepath.Join(dir, "shop.yml")}})
			if err != nil || got != want {
				t.Errorf("%v: %s", err, got)
			}
		})
	}
}

// TestWrongFiles: errors name the line and what to do.
func TestWrongFiles(t *testing.T) {
	service := func(lines string) string {
		return "services:\n  web:\n    image: nginx\n    " + strings.ReplaceAll(lines, "\n", "\n    ") + "\n"
	}
	for text, want := range map[string]string{
		"services:\n\tweb:\n\t\timage: nginx\n":                 ":2: the line is indented with a tab",
		"services:\n  web:\n    image: nginx\n\tcommand: sh\n":  ":4: the line is indented with a tab",
		"services:\n  web:\n\u00a0\u00a0  image: nginx\n":       ":3: the line has a no-break space",
		"services:\u00a0\n  web:\n    image: nginx\n":           ":1: the line has a no-break space",
		"```yaml\nservices: {}\n```\n":                          ":1: the line is not YAML: remove the ```",
		"":                                                      "is empty",
		"# nothing\n":                                           "is empty",
		"- a\n":                                                 ":1: this is not a stack file",
		"services: {}\n":                                        "there is no service in it",
		"services:\n  web:\n    command: sh\n":                  ":2: service web: it has no image",
		"services:\n  web:\n    image: \"nginx\n":               ":3:",
		service("umask: 0077"):                                  ":4: umask is not supported: set it in the entrypoint",
		service("comand: sh"):                                   ":4: ",
		service("networks: [back]"):                             ":4: network back is not defined",
		service("secrets: [pw]"):                                ":4: ",
		service("volumes: ['data:/data']"):                      ":4: ",
		service("ports: ['80:eighty']"):                         ":4: ",
		service("deploy:\n  replicas: -1"):                      ":5: service web: -1 replicas",
		service("deploy:\n  mode: sometimes"):                   ":5: service web: mode \"sometimes\"",
		service("restart: maybe"):                               ":4: ",
		service("volumes:\n  - {type: npipe, target: /x}"):      ":5: ",
		service("environment:\n  A: ${B:?set it}"):              "set it",
		service("configs: [c]") + "configs: {c: {}}\n":          ":5: ",
		service("configs: [c]") + "configs: {c: {file: ./no}}":  ":5: config c: open",
		"x: &a [*a]\nservices: {}\n":                            ":1: ",
		"services:\n  web:\n    extends: {file: no.yml}\n":      ":3: ",
		"include: [no.yml]\nservices:\n  web: {image: nginx}\n": ":1: ",
	} {
		dir := written(t, map[string]string{"shop.yml": text})
		file := filepath.Join(dir, "shop.yml")
		out, err := asked(t, Options{Files: []string{file}})
		switch {
		case err == nil:
			t.Errorf("%q is taken: %s", text, out)
		case !strings.HasPrefix(err.Error(), file) || !strings.Contains(err.Error(), want):
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
}

// TestTooMuch: a small file can't take all memory.
func TestTooMuch(t *testing.T) {
	var b strings.Builder
	b.WriteString("x0: &x0 [a, a, a, a, a, a, a, a, a, a]\n")
	for i := range 12 {
		n, last := string(rune('b'+i)), "x0"
		if i > 0 {
			last = string(rune('a' + i))
		}
		b.WriteString(n + ": &" + n + " [" + strings.TrimSuffix(strings.Repeat("*"+last+", ", 10), ", ") + "]\n")
	}
	b.WriteString("services: {web: {image: nginx}}\n")
	for text, want := range map[string]string{
		b.String(): "when its aliases are expanded",
		"a: " + strings.Repeat("[", 5000) + strings.Repeat("]", 5000): ":1: ",
		"a: " + strings.Repeat("x", reader.MaxFile):                   "larger than 4 MiB",
	} {
		if _, err := asked(t, Options{Files: []string{"-"}, Stdin: strings.NewReader(text)}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.60q: %v, want %q", text, err, want)
		}
	}
}

// TestVariables: the user's variables go before those of .env, which lies beside the first file.
func TestVariables(t *testing.T) {
	dir := written(t, map[string]string{
		".env":     "TAG=7\nTHEIRS=file\n",
		"shop.yml": "services:\n  web:\n    image: nginx:$TAG\n    environment: [\"A=${THEIRS}\", \"B=${NONE:-b}\", \"C=$NONE\", \"D=$$TAG\", \"E=${TAG:+set}\"]\n",
		"more.yml": "services:\n  web:\n    environment: {A: more}\n  api: {image: api}\n",
	})
	f, err := Load(t.Context(), Options{Files: []string{filepath.Join(dir, "shop.yml")}, Env: map[string]string{"THEIRS": "user"}})
	if err != nil {
		t.Fatal(err)
	}
	web := f.Project.Services["web"]
	vars := variables(web)
	if web.Image != "nginx:7" || strings.Join(vars, " ") != "A=user B=b C= D=$TAG E=set" {
		t.Errorf("%s, %q", web.Image, vars)
	}
	if len(f.Warnings) != 1 || f.Warnings[0] != "not set, so empty: NONE" {
		t.Errorf("warnings: %q", f.Warnings)
	}
	f, err = Load(t.Context(), Options{Files: []string{filepath.Join(dir, "shop.yml"), filepath.Join(dir, "more.yml")}})
	if err != nil {
		t.Fatal(err)
	}
	if vars := variables(f.Project.Services["web"]); vars[0] != "A=more" || len(f.Project.Services) != 2 {
		t.Errorf("%q, services %v", vars, f.Project.ServiceNames())
	}
}

// TestNotes: what has no effect is named, with its line.
func TestNotes(t *testing.T) {
	dir := written(t, map[string]string{"shop.yml": "x-base: &base\n  cgroup: host\nservices:\n  a:\n    <<: *base\n    image: a\n    domainname: one\n  b:\n    <<: *base\n    image: b\n    domainname: two\n"})
	t.Chdir(dir)
	f, err := Load(t.Context(), Options{Files: []string{"shop.yml"}})
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, n := range f.Notes {
		got = append(got, n.String())
	}
	if s := strings.Join(got, "\n"); !strings.HasPrefix(s, "shop.yml:2: cgroup is ignored: ") || !strings.Contains(s, "\nshop.yml:7, shop.yml:11: domainname is ignored: ") {
		t.Error(s)
	}
}

// TestConfig: what 'stack config' prints asks for the same as the files it was made of.
func TestConfig(t *testing.T) {
	for _, file := range stackFiles(t) {
		o := Options{Files: []string{file}, Env: shell}
		want, err := asked(t, o)
		if err != nil {
			t.Fatal(err)
		}
		f, err := Load(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		b, err := f.Config()
		if err != nil {
			t.Fatal(err)
		}
		got, err := asked(t, Options{Files: []string{"-"}, Stdin: strings.NewReader(string(b))})
		if err != nil || got != want {
			t.Errorf("%s: %v\n%s", file, err, firstDifference(got, want))
		}
	}
}

func firstDifference(got, want string) string {
	g, w := strings.Split(got, "\n"), strings.Split(want, "\n")
	for i := range min(len(g), len(w)) {
		if g[i] != w[i] {
			return strings.Join(g[max(0, i-3):min(len(g), i+3)], "\n") + "\nwant\n" + strings.Join(w[max(0, i-3):min(len(w), i+3)], "\n")
		}
	}
	return ""
}

// TestExamples: the stack files in the docs can be deployed as they are.
func TestExamples(t *testing.T) {
	found := 0
	for _, page := range []string{"guides/stacks.md", "reference/stack-files.md", "start/from-swarm.md", "reference/docker.md"} {
		b, err := os.ReadFile("../../../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		for i, part := range strings.Split(string(b), "```yaml\n") {
			if i == 0 {
				continue
			}
			found++
			text, _, _ := strings.Cut(part, "```")
			dir := written(t, map[string]string{"shop.yml": text, "site.conf": "x", "password": "x"})
			o := Options{Files: []string{filepath.Join(dir, "shop.yml")}, Env: map[string]string{"EMAIL": "ops@example.com"}}
			if _, err := asked(t, o); err != nil {
				t.Errorf("%s: %v", page, err)
			}
			if f, err := Load(t.Context(), o); err == nil && len(f.Notes)+len(f.Warnings) > 0 {
				t.Errorf("%s: %v %v", page, f.Notes, f.Warnings)
			}
			o.Compose = true
			if _, err := asked(t, o); err != nil {
				t.Errorf("%s with --compose: %v", page, err)
			}
		}
	}
	if found < 2 {
		t.Errorf("found %d stack files", found)
	}
}
