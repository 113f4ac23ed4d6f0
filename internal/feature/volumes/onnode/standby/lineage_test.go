package standby

import (
	"os/exec"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
)

// Each script leaves only new files, of less than half the size.
func TestRewriteIsNoReplacement(t *testing.T) {
	const rewrite = "echo new >data/base.2; echo 2 >data/temp; mv data/temp data/manifest; rm data/base.1; "
	for script, refused := range map[string]bool{
		rewrite: false,
		rewrite + "echo 3 >data/temp; mv data/temp data/manifest":         false,
		"rm data/*; echo 1 >data/manifest":                                true,
		"rm data/*; echo 1 >data/temp; mv data/temp data/manifest":        true,
		"mv data ../away; mkdir data; echo 1 >data/manifest":              true,
		"mv data/* ..; echo 1 >data/temp; mv data/temp data/manifest":     true,
		"rm -r data; mkdir data; echo 1 >data/t; mv data/t data/manifest": true,
	} {
		dir := t.TempDir()
		run := func(script string) treesync.Contents {
			if out, err := exec.CommandContext(t.Context(), "sh", "-ec", "cd $0; "+script, dir).CombinedOutput(); err != nil {
				t.Fatalf("%s: %v: %s", script, err, out)
			}
			c, err := treesync.ContentsOf(t.Context(), dir)
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		was := run("mkdir data; echo 1 >data/manifest; head -c 100000 /dev/zero >data/base.1")
		var l lineage
		l.follow(was.Paths)
		now := run(script)
		now.Oldest = time.Now().UnixNano() // not all file systems tell
		req := &shoalv1.StandbyReadRequest{TakenNs: 1, Has: map[string]*shoalv1.StandbyContents{"aof": {Files: was.Files, Bytes: was.Bytes}}}
		if why := refusal(req, "aof", now, l.unbroken(now.Paths)); (why != "") != refused {
			t.Errorf("%s: %q", script, why)
		}
		l.close()
	}
}
