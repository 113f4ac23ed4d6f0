package script

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// madeUpName matches the name that a volume gets if its user has given none.
var madeUpName = regexp.MustCompile(`[0-9a-f]{64}$`)

// files returns a line for each file in the machines' volumes and directories, and on the file server.
func (s *scenario) files() []string {
	lines := filesIn(s.machines[0].Server(), "", "server")
	for _, n := range s.world.Nodes {
		lines = append(lines, filesIn(n.Machine.(*sim.Machine).Root(), "", n.Name)...)
		volumes, err := (&volume.Store{Dir: n.Volumes()}).List()
		s.Check(err)
		for _, v := range volumes {
			if v.Anonymous || madeUpName.MatchString(v.Name) {
				v.Name = "anonymous"
			}
			if !v.Elsewhere() {
				lines = append(lines, filesIn(v.Path, v.Name, n.Name)...)
			}
		}
	}
	return lines
}

// filesIn describes the files below a directory. It leaves out those that go while it reads.
func filesIn(dir, prefix, machine string) (lines []string) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		name := prefix + strings.TrimPrefix(path, dir)
		if b, err := os.ReadFile(path); err == nil && name != "/etc/fstab" {
			lines = append(lines, name+": "+strings.Join(append(strings.Fields(string(b)), machine), " ")+"\n")
		}
		return nil
	})
	return lines
}
