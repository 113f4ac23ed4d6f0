package scenarios

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

const repo = "../.."

// stackPages are the pages whose blocks of YAML are whole stack files.
var stackPages = []string{"README.md", "docs/guides/*.md", "docs/operate/production.md", "docs/reference/route-options.md"}

// preparations are the commands that a page's text asks for before a deploy. $FLOATING is a free address of the LAN.
var preparations = map[string][]string{
	"docs/guides/services.md":           {"shoal node update --label-add disk=ssd node1"},
	"docs/guides/floating-addresses.md": {"shoal address create public $FLOATING"},
}

// cantRun marks the stacks that need servers or devices which simulated nodes lack. Their deploys don't wait.
var cantRun = regexp.MustCompile(`type: nfs|backends:`)

// noRestarts matches the warning of --compose for services without the key restart.
var noRestarts = regexp.MustCompile(`warning: .*: nothing restarts .*`)

// shownStack is a stack file that the manual shows.
type shownStack struct {
	source string // the page or file, from the top folder
	number int    // of the block on its page; 0 for a file
	text   string
}

// TestStacksOfManual deploys each stack file of the guides and of examples/ to a new cluster, with stand-ins for the
// images. A deploy must succeed without a warning.
func TestStacksOfManual(t *testing.T) { deployShownStacks(t, false) }

// TestStacksOfManualAsCompose deploys them with --compose, which may only warn that nothing restarts a service.
func TestStacksOfManualAsCompose(t *testing.T) { deployShownStacks(t, true) }

func deployShownStacks(t *testing.T, compose bool) {
	t.Parallel()
	blocks, files := stackBlocks(t), exampleStacks(t)
	if len(blocks) < 25 || len(files) < 3 {
		t.Fatalf("found only %d blocks and %d files", len(blocks), len(files))
	}
	for _, s := range slices.Concat(blocks, files) {
		t.Run(fmt.Sprintf("%s/%d", s.source, s.number), func(t *testing.T) {
			t.Parallel()
			s.deploy(t, compose)
		})
	}
}

// stackBlocks returns the blocks of YAML on stackPages, except for manifests of Kubernetes.
func stackBlocks(t *testing.T) (all []shownStack) {
	block := regexp.MustCompile("(?s)```ya?ml\n(.*?)```")
	for _, pattern := range stackPages {
		for _, page := range glob(t, pattern) {
			for i, m := range block.FindAllStringSubmatch(read(t, page), -1) {
				if !strings.HasPrefix(m[1], "apiVersion:") {
					all = append(all, shownStack{page, i + 1, m[1]})
				}
			}
		}
	}
	return all
}

func exampleStacks(t *testing.T) (all []shownStack) {
	for _, file := range glob(t, "examples/*/*.y*ml") {
		all = append(all, shownStack{source: file, text: read(t, file)})
	}
	return all
}

func glob(t *testing.T, pattern string) []string {
	found, err := fs.Glob(os.DirFS(repo), pattern)
	if err != nil || len(found) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return found
}

func read(t *testing.T, file string) string {
	b, err := os.ReadFile(filepath.Join(repo, file))
	must(t, err)
	return string(b)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// stackNeeds is what a stack file expects to exist.
type stackNeeds struct {
	Services map[string]struct{ Image string }
	Secrets  map[string]stackBlob
	Configs  map[string]stackBlob
}

type stackBlob struct {
	File     string
	External bool
}

func (s shownStack) deploy(t *testing.T, compose bool) {
	var needs stackNeeds
	must(t, yaml.Unmarshal([]byte(s.text), &needs))
	// The probes are so slow that a busy process isn't taken for a dead node.
	w, err := world.Simulate(t.Context(), 1, 1, func(m *sim.Machine) { m.Gossip = gossip.Tuning{}.SlowProbes(20) })
	must(t, err)
	defer func() { must(t, w.Close()) }()
	run := func(line string) world.Result {
		t.Helper()
		r := w.Run(t.Context(), world.Command{Node: w.Nodes[0], Args: strings.Fields(line), Input: "stand-in"})
		if r.Code != 0 {
			t.Fatalf("%s: %v\n%s", line, r.Err(), s.text)
		}
		return r
	}

	image, err := w.Image("1", "STANDIN=1")
	must(t, err)
	for _, service := range needs.Services {
		if service.Image != "" {
			w.Registry.Push(service.Image, image)
		}
	}
	for kind, blobs := range map[string]map[string]stackBlob{"secret": needs.Secrets, "config": needs.Configs} {
		for name, blob := range blobs {
			if blob.External {
				run(fmt.Sprintf("shoal %s create %s -", kind, name))
			} else if blob.File != "" {
				must(t, os.WriteFile(filepath.Join(w.Dir, blob.File), []byte(s.content(t, blob.File)), 0o600))
			}
		}
	}
	for _, line := range preparations[s.source] {
		run(strings.ReplaceAll(line, "$FLOATING", w.OnLAN(100).String()))
	}
	must(t, os.WriteFile(filepath.Join(w.Dir, "shop.yml"), []byte(s.text), 0o600))

	r := run(fmt.Sprintf("POSTGRES_PASSWORD=secret shoal stack deploy --detach=%t --compose=%t -c shop.yml shop",
		cantRun.MatchString(s.text), compose))
	out := r.Stdout + r.Stderr
	if compose {
		out = noRestarts.ReplaceAllString(out, "")
	}
	if regexp.MustCompile(`(?i)\b(warning|note):`).MatchString(out) {
		t.Errorf("the deploy warns:\n%s\n%s", out, s.text)
	}
	if got := strings.Fields(run("shoal stack services -q shop").Stdout); len(got) != len(needs.Services) {
		t.Errorf("the stack has %d services, want %d", len(got), len(needs.Services))
	}
}

// content returns the file of a secret or config. An example has its own files.
func (s shownStack) content(t *testing.T, file string) string {
	switch {
	case s.number == 0:
		return read(t, path.Join(path.Dir(s.source), file))
	case path.Ext(file) == ".pem":
		return certpemtest.File(certpemtest.Valid("www.example.com"))
	}
	return "stand-in"
}
