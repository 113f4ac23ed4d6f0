package play

import (
	"archive/tar"
	"bytes"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/testkit/app"
)

// This file follows the archives that users import (promise 1).

// backup is an archive's records, with the node that has got them. The node is "" while the command chooses it.
type backup struct {
	data
	// counts is set if the backup is meant to replace the acknowledged data: it goes to the node of that data, or the
	// data is out of reach. Any other import only makes a second copy.
	counts bool
	early  bool // the node of the acknowledged data was off, and still in the cluster
}

// restore makes a volume's backup its acknowledged data.
func (t *truth) restore(volume, node string) {
	t.data[volume] = data{t.backups[volume].records, node}
	delete(t.backups, volume)
}

// recordsIn returns the records in a volume's archive.
func recordsIn(archive []byte) []string {
	in := tar.NewReader(bytes.NewReader(archive))
	for h, err := in.Next(); err == nil; h, err = in.Next() {
		if path.Base(h.Name) == path.Base(app.DataFile) {
			text, _ := io.ReadAll(in)
			return strings.Fields(string(text))
		}
	}
	return nil
}

// recordsOf returns the records in an archive's file. A file that can't be read has none.
func (p *Player) recordsOf(file string) []string {
	archive, _ := os.ReadFile(filepath.Join(p.world.Dir, file))
	return recordsIn(archive)
}

// beginImport tells the witness of a backup, on which a writer may start before the command has returned.
func (t *turn) beginImport() {
	volume, home := t.args[0], t.before.data[t.args[0]].node
	b := backup{data: data{t.recordsOf(t.args[1]), t.Flag("node")}, early: home == t.off && t.before.absent()}
	b.counts = b.node == "" || b.node == home || home == t.off || t.before.nodes[home] == nil || t.unplugged[volume]
	t.imported = &b
	t.witness.edit(func(truth *truth) { truth.backups[volume] = b })
}

// endImport notes what has become of the backup.
func (t *turn) endImport() {
	volume, b := t.args[0], t.imported
	home := t.before.data[volume].node
	if b.node == "" && t.before.nodes[home] != nil && !t.split[volume] && !t.unplugged[volume] {
		b.node = home
	}
	t.witness.edit(func(truth *truth) {
		switch _, waits := truth.backups[volume]; {
		case !waits:
		case t.result.Code != 0:
			if truth.backups[volume] = t.before.backups[volume]; truth.backups[volume].records == nil {
				delete(truth.backups, volume)
			}
		case b.node == "":
			t.forsaken[volume] = true // any copy may be the one that it has replaced
		case b.node == home:
			truth.restore(volume, home)
		}
	})
}

// checkImported checks that the volume has the archive's records, and that no replica had it open.
func (t *turn) checkImported() {
	volume, b := t.args[0], t.imported
	if b.node == "" || t.forsaken[volume] {
		return
	}
	got := t.now.copies[volumeCopy{volume, b.node}]
	if len(t.now.starts) == 0 { // which can add records, or move the volume
		t.want(volume, "imported", got, b.records)
	}
	t.want(volume, "in-use", slices.ContainsFunc(t.before.programs, func(p program) bool { return p.volume == volume && p.node == b.node }), false)
}

// checkRestored checks that no replica waits for a removed node, while another node has a backup for it.
func (t *turn) checkRestored() {
	for volume, b := range t.now.backups {
		home := t.now.data[volume].node
		records, exists := t.now.copies[volumeCopy{volume, b.node}]
		if !b.counts || home == "" || t.now.nodes[home] != nil || !exists || len(records) == 0 || t.forsaken[volume] || t.split[volume] {
			continue
		}
		for name, v := range t.now.services {
			for _, task := range v.pending() {
				if v.writes() && v.volume(task.Slot) == volume && t.now.takes(b.node, v) && !t.now.hopeless(v) {
					t.report("1/restore-ignored", name, facts{"imported-before-removal": b.early},
						"%s has the backup of %s, and %s %s", b.node, volume, task.Name, task.Status.Message)
				}
			}
		}
	}
}
