package deptest

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const (
	commandPackages = "./cmd/shoal/internal/..."
	linuxPackages   = "./cmd/shoal/internal/linux/..."
)

// portable are the packages that the commands outside of linuxPackages may depend on. They build for macOS and Windows.
var portable = []string{
	"./api/...", "./client", "./spec", "./internal/api/...", "./internal/base/...", "./internal/model/...", "./internal/peer",
	"./internal/kernel/machine", "./internal/kernel/reserved", "./internal/runtime/registryauth",
	"./internal/diagnosis/advice", "./internal/diagnosis/cause/...", "./internal/diagnosis/findings", "./internal/diagnosis/prose",
	feature + "docker", feature + "flows", feature + "requests", feature + "stack/...", feature + "ui", feature + "ui/problems",
	feature + "images/archive", feature + "images/build",
	feature + "images/imagecheck", feature + "mesh/waytext", feature + "routes/certpem", feature + "routes/htpasswd",
	feature + "routes/traefik", feature + "upgrade/...", feature + "volumes/volumehome", feature + "jobs",
	"./internal/control/...", "./internal/state", "./internal/leader/...", onLeader, "./internal/plane/backends", "./ipam", // for snapshots
	feature + "notify/incidents", feature + "notify/send", feature + "volumes/restic", // for their onleader
	feature + "trace", feature + "evidence", "./internal/plane/multicast", "./internal/plane/reconcile/...", // for trace
}

// TestCommands checks the layers of the command line, with the files that a build for Windows would use. What only
// talks to an agent reaches nothing that needs Linux, and a shared package imports no package of commands.
func TestCommands(t *testing.T) {
	cmd := exec.Command("go", "list", "-e", "-f", `{{.ImportPath}} {{join .Imports " "}}`, Module+"/...")
	cmd.Env = append(os.Environ(), "GOOS=windows", "GOARCH=amd64")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	imports := map[string][]string{}
	var todo []string
	for line := range strings.Lines(string(out)) {
		f := strings.Fields(line)
		from := short(f[0])
		imports[from] = f[1:]
		if match(commandPackages, from) && !match(linuxPackages, from) {
			todo = append(todo, from)
		}
	}
	if len(todo) < 20 {
		t.Fatalf("go list found only %d packages of the command line", len(todo))
	}
	for i := 0; i < len(todo); i++ {
		from := todo[i]
		for _, to := range imports[from] {
			to = short(to)
			switch {
			case match(linuxPackages, to), to == "golang.org/x/sys/unix":
				t.Errorf("%s must build for macOS and Windows, but imports %s: use a file with a build tag", from, to)
			case match(commandPackages, to):
				if strings.HasSuffix(to, "cmd") && !strings.HasSuffix(from, "cmd") {
					t.Errorf("%s is shared by commands, but imports %s", from, to)
				}
			case !strings.HasPrefix(to, "./"), slices.Contains(todo, to):
			case slices.ContainsFunc(portable, func(p string) bool { return match(p, to) }):
				todo = append(todo, to)
			default:
				t.Errorf("%s must build for macOS and Windows, but imports %s: add that to portable if it does, too, "+
					"or move the command to %s", from, to, linuxPackages)
			}
		}
	}
}
