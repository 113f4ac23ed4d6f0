package stack

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

var realCompose = flag.String("compose", "", "the path of Docker Compose, against which TestVariablesAsCompose checks its expectations")

// TestVariablesAsCompose has the variables that Compose 5.5.1 gives a service.
func TestVariablesAsCompose(t *testing.T) {
	const xyz = `restart: always, environment: {X: "${X:-default}", Y: "${Y:-default}", Z: "${Z:-default}"}`
	below := func(top string) files {
		return files{
			"deploy/compose.yaml": web(xyz), "deploy/.env": "X=deep\nY=deep-$X\n", "prod.env": "X=prod\nZ=prod-$X", "two.env": "X=two",
			".env": "COMPOSE_FILE=deploy/compose.yaml\nX=top\n" + top,
		}
	}
	envFile := func(text string) files { return with(server("env_file: a.env"), "a.env", text) }
	const file = "deploy/compose.yaml"
	for name, c := range map[string]struct {
		files, env files
		named      string
		want       string // "" for an error
	}{
		"both .env":             {below(""), nil, "", "X=top Y=deep-top Z=default"},
		"the shell first":       {below(""), files{"X": "shell"}, "", "X=shell Y=deep-shell Z=default"},
		"a named file":          {below(""), nil, file, "X=deep Y=deep-deep Z=default"},
		"other files":           {below(""), files{"COMPOSE_ENV_FILES": "prod.env,two.env"}, file, "X=two Y=default Z=prod-prod"},
		"no .env beside them":   {below(""), files{"COMPOSE_ENV_FILES": "prod.env"}, "", ""},
		"a missing file":        {below(""), files{"COMPOSE_ENV_FILES": "no.env"}, file, ""},
		"an empty list":         {below(""), files{"COMPOSE_ENV_FILES": ""}, "", "X=top Y=deep-top Z=default"},
		"a list in .env":        {below("COMPOSE_ENV_FILES=prod.env"), nil, "", "X=top Y=deep-top Z=default"},
		"disabled":              {below(""), files{"COMPOSE_DISABLE_ENV_FILE": "1"}, file, "X=default Y=default Z=default"},
		"disabled in .env":      {below("COMPOSE_DISABLE_ENV_FILE=true"), nil, "", "X=default Y=default Z=default"},
		"disabled by no word":   {below(""), files{"COMPOSE_DISABLE_ENV_FILE": "maybe"}, file, ""},
		"a broken .env":         {with(server(""), ".env", "not a variable!"), nil, "", ""},
		"quotes":                {envFile("A='a $X' # c\nB=\"b\\t$A\\$\"\nC= c#d # e\nexport D=1\nE: e\n"), nil, "", "A=a $X B=b\ta $X$ C=c#d D=1 E=e"},
		"lines":                 {envFile("A=\"a\nb\"\r\nB='c\nd'\r\nC=\r\n"), nil, "", "A=a\nb B=c\nd C="},
		"dollars":               {envFile("A=a$$b\nB=${NO:-${X}}\nC=5$\nD=${X:+d}${NO+e}\n"), files{"X": "x"}, "", "A=a$b B=x C=5$ D=d"},
		"names alone":           {envFile("X\nNO\nA=1\n"), files{"X": "x"}, "", "A=1 X=x"},
		"the shell in env_file": {envFile("X=file\nA=$X\n"), files{"X": "shell"}, "", "A=shell X=file"},
		"a required variable":   {envFile("A=${NO:?set it}\n"), nil, "", ""},
		"environment wins": {
			with(with(server("env_file: [a.env, b.env], environment: [A=own, B, C]"), "a.env", "A=a\nB=a\nC=a\nD=a\nE=$A"), "b.env", "D=b$D"),
			files{"B": "shell"}, "", "A=own B=shell C D=ba E=own",
		},
		"an override's env_file": {
			with(overridden(server("environment: {A: own}"), web("env_file: a.env")), "a.env", "A=file\nB=file"), nil, "", "A=own B=file",
		},
		"nested defaults": {
			server(`environment: ["A=${NO:-${NO:-${X}}}-${X:-y}", "B=${EMPTY-z}${EMPTY:-z}", "C=$X-c", "D=${NO:-{}}", "E=${X:-a}}"]`),
			files{"X": "x", "EMPTY": ""}, "", "A=x-x B=z C=x-c D={} E=x}",
		},
		"an included project": {
			files{"compose.yaml": "include: [a/compose.yaml]", ".env": "X=top", "a/compose.yaml": web(xyz), "a/.env": "X=a\nY=a"},
			nil, "", "X=top Y=a Z=default",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(written(t, c.files))
			o := Options{Compose: true, Env: c.env, Files: strings.Fields(c.named)}
			got := ""
			f, err := Load(t.Context(), o)
			if err == nil {
				got = strings.Join(variables(f.Project.Services["web"]), " ")
			}
			if got != c.want || (err != nil) != (c.want == "") {
				t.Errorf("%q and the error %v, want %q", got, err, c.want)
			}
			if *realCompose == "" {
				return
			}
			if got := byCompose(t, o); got != c.want {
				t.Errorf("Compose gives %q, and the test expects %q", got, c.want)
			}
		})
	}
}

// byCompose returns the variables that the real Compose gives the service web, or "" if it fails.
func byCompose(t *testing.T, o Options) string {
	t.Helper()
	var args []string
	for _, name := range o.Files {
		args = append(args, "-f", name)
	}
	cmd := exec.CommandContext(t.Context(), *realCompose, append(args, "config", "--format", "json")...)
	cmd.Env = []string{"HOME=" + t.TempDir(), "DOCKER_HOST=unix://" + t.TempDir() + "/none.sock"}
	for name, value := range o.Env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	out, err := cmd.Output()
	var project struct {
		Services map[string]struct{ Environment map[string]*string }
	}
	if err != nil || json.Unmarshal(out, &project) != nil {
		return ""
	}
	var list []string
	env := project.Services["web"].Environment
	for _, name := range slices.Sorted(maps.Keys(env)) {
		if env[name] != nil {
			name = fmt.Sprint(name, "=", strings.ReplaceAll(*env[name], "$$", "$"))
		}
		list = append(list, name)
	}
	return strings.Join(list, " ")
}
