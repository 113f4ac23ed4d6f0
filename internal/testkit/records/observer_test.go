package records

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/app"
)

// stage plays programs that have their files in memory.
type stage struct {
	Observer
	files map[string][]string
	runs  int
}

type actor struct {
	*stage
	run, file string
	written   int
}

// start starts a program on a file. By default it is db.1 on node1, and writes to the data pg.
func (s *stage) start(file string, env ...string) *actor {
	s.runs++
	a := &actor{stage: s, run: fmt.Sprintf("RUNAAAA%c", 'A'+s.runs), file: file}
	usual := []string{"SERVICE=db", "SLOT=1", "NODE=node1", "VOLUME=pg", "DATA=rw", "RELEASE=r1"}
	s.Note(app.Report{Event: app.Started, Run: a.run, Env: app.Environment(append(usual, env...))})
	return a.read()
}

func (a *actor) tell(e app.Event, records ...string) *actor {
	a.Note(app.Report{Event: e, Run: a.run, Records: records})
	return a
}

func (a *actor) read() *actor { return a.tell(app.Read, a.files[a.file]...) }

func (a *actor) write() *actor {
	a.written++
	record := app.Record(a.run, a.written)
	a.files[a.file] = append(a.files[a.file], record)
	return a.tell(app.Wrote, record).read()
}

func (s *stage) job(env ...string) *actor {
	return s.start("", append([]string{"SERVICE=seed", "ONCE=1", "VOLUME=", "DATA="}, env...)...)
}

// disks has the observer check a disk with some of the files.
func (s *stage) disks(t *testing.T, files ...string) {
	dir := t.TempDir()
	for _, name := range files {
		if err := os.Mkdir(filepath.Join(dir, name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name, "records"), []byte(strings.Join(s.files[name], "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	s.CheckDisks(dir)
}

func TestObserver(t *testing.T) {
	const anonymous, elsewhere = "MOUNT=anonymous", "NODE=node2"
	all := func(string) bool { return true }
	overlap := func(s *stage, env ...string) {
		old := s.start("a").write()
		s.start("a", env...).write()
		old.tell(app.Stopping).write()
	}
	for name, c := range map[string]struct {
		play func(*stage)
		want string
	}{
		"a successor has the data": {func(s *stage) { s.start("a").write().write(); s.start("a").write(); s.disks(t, "a") }, ""},
		"a successor starts empty": {func(s *stage) { s.start("a").write(); s.start("b", elsewhere).write() },
			"record-missing [other-node volume]"},
		"each loss counts once": {func(s *stage) { s.start("a").write(); s.start("b").write(); s.start("b"); s.start("c", elsewhere) },
			"record-missing [volume], record-missing [other-node volume]"},
		"one record is missing": {func(s *stage) {
			s.start("a").write().write().write()
			s.files["a"] = slices.Delete(s.files["a"], 1, 2)
			s.start("a")
		}, "record-missing [volume]"},
		"a torn line": {func(s *stage) {
			s.start("a").write().write()
			s.files["a"] = []string{s.files["a"][0], "RUNAAAAZ_00" + s.files["a"][1]}
			s.start("a")
		}, ""},
		"replicas on two copies": {func(s *stage) { first := s.start("a"); s.start("b", "SLOT=2").write(); first.read().read() },
			"record-missing [replicas volume]"},
		"replicas on one copy": {func(s *stage) { overlap(s, "SLOT=2") }, ""},
		"a reader on another copy": {func(s *stage) { s.start("a").write(); s.start("b", "SERVICE=web", "DATA=ro") },
			"record-missing [other-service reader volume]"},
		"a write during a read": {func(s *stage) {
			reader := s.start("a", "SERVICE=web", "DATA=ro")
			s.start("a").write()
			reader.tell(app.Read).read()
		}, ""},
		"other data":     {func(s *stage) { s.start("a").write(); s.start("b", "VOLUME=redis") }, ""},
		"may be empty":   {func(s *stage) { s.start("a").write(); s.start("b"); s.MayStartEmpty("db") }, ""},
		"another's word": {func(s *stage) { s.start("a").write(); s.start("b"); s.MayStartEmpty("web"); s.MayOverlap("db") }, "record-missing [volume]"},
		"given up":       {func(s *stage) { s.start("a").write(); s.GiveUp("pg"); s.start("b"); s.disks(t) }, ""},
		"node given up":  {func(s *stage) { s.start("a").write(); s.GiveUpNode("node1"); s.start("b") }, ""},
		"another node given up": {func(s *stage) { s.start("a").write(); s.GiveUpNode("node2"); s.start("b") },
			"record-missing [volume]"},
		"a dead node is no word": {func(s *stage) { s.start("a").write(); s.Away("node1"); s.start("b", elsewhere) },
			"record-missing [node-away other-node volume]"},
		"a removal keeps a named volume": {func(s *stage) { s.start("a").write(); s.Remove(all); s.disks(t) }, "record-gone [volume]"},

		"unnamed, crash": {func(s *stage) { s.start("a", anonymous).write(); s.start("b", anonymous) }, "record-missing [anonymous]"},
		"unnamed, moved": {func(s *stage) { s.start("a", anonymous).write(); s.start("b", anonymous, elsewhere) },
			"record-missing [anonymous other-node]"},
		"unnamed, removed": {func(s *stage) { s.start("a", anonymous).write(); s.Remove(all); s.start("b", anonymous); s.disks(t) }, ""},
		"unnamed, dead node": {func(s *stage) {
			old := s.start("a", anonymous).write()
			s.Away("node1")
			s.Rest()
			next := s.start("b", anonymous, elsewhere).write()
			old.write()
			next.write()
			s.disks(t, "a", "b")
		}, ""},
		"unnamed, the node is back": {func(s *stage) {
			old := s.start("a", anonymous)
			s.Away("node1")
			s.Rest()
			old.write()
			s.start("b", anonymous, elsewhere)
		}, "record-missing [anonymous other-node]"},
		"unnamed, dead node, deleted": {func(s *stage) {
			s.start("a", anonymous).write()
			s.Away("node1")
			s.start("b", anonymous, elsewhere).write()
			s.disks(t, "b")
		}, "record-gone [anonymous node-away]"},
		"unnamed, dead node, Compose": {func(s *stage) {
			s.start("a", anonymous).write()
			s.Away("node1")
			s.start("b", anonymous, elsewhere, "COMPOSE=1")
		}, "record-missing [anonymous compose node-away other-node]"},

		"two writers":  {func(s *stage) { overlap(s) }, "written-at-once [volume]"},
		"two services": {func(s *stage) { overlap(s, "SERVICE=db2") }, "written-at-once [other-service volume]"},
		"may overlap":  {func(s *stage) { overlap(s); s.MayOverlap("db") }, ""},
		"a migration":  {func(s *stage) { s.Ask("seed", ""); overlap(s, "SERVICE=seed", "ONCE=1") }, ""},

		"a job runs once": {func(s *stage) { s.Ask("seed", ""); s.job().tell(app.Done); s.job("SLOT=2") }, ""},
		"nobody asks":     {func(s *stage) { s.Ask("other", ""); s.job() }, "job-unasked [job]"},
		"a job repeats":   {func(s *stage) { s.Ask("seed", ""); s.job().tell(app.Done); s.job() }, "job-unasked [job]"},
		"a job retries":   {func(s *stage) { s.Ask("seed", ""); s.job(); s.job() }, ""},
		"asked while it runs": {func(s *stage) {
			s.Ask("seed", "")
			first := s.job()
			s.Ask("seed", "")
			first.tell(app.Done)
			s.job()
		}, ""},
		"the former version": {func(s *stage) {
			s.Ask("seed", "r1")
			s.job().tell(app.Done)
			s.Ask("seed", "r2")
			s.job()
		}, "job-unasked [job]"},
		"its end is lost":       {func(s *stage) { s.Ask("seed", ""); s.job().tell(app.Done); s.Away("node1"); s.job() }, ""},
		"it ends on a cut node": {func(s *stage) { s.Ask("seed", ""); s.Away("node1"); s.job().tell(app.Done); s.job() }, ""},
		"its end was known": {func(s *stage) { s.Ask("seed", ""); s.job().tell(app.Done); s.Rest(); s.Away("node1"); s.job() },
			"job-unasked [job]"},
	} {
		s := &stage{files: map[string][]string{}}
		c.play(s)
		var got []string
		for _, f := range s.Findings() {
			got = append(got, fmt.Sprint(f.Kind, " ", f.Facts))
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%s: found %q, want %q", name, got, c.want)
		}
		if again := s.Findings(); len(again) > 0 {
			t.Errorf("%s: found %v twice", name, again)
		}
	}
}
