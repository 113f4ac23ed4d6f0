package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
)

// backupPage writes the files of docs/operate/backup.md below a directory, and returns its two scripts: for the first backup,
// and for the restore.
func backupPage(t *testing.T, root string) (first, restore string) {
	page, err := os.ReadFile(filepath.Join(repo, "docs/operate/backup.md"))
	below := regexp.MustCompile(`(/etc/shoal|/etc/systemd|/usr/local|/mnt|/var/cache|/run)/`)
	var scripts []string
	for _, block := range regexp.MustCompile("(?s)```(sh|bash|ini)\n(.*?)```").FindAllStringSubmatch(string(page), -1) {
		text := below.ReplaceAllString(block[2], root+"$0")
		if block[1] == "sh" {
			scripts = append(scripts, text)
			continue
		}
		file := regexp.MustCompile(`(?m)^# (/\S+)$`).FindStringSubmatch(text)[1]
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644))
	}
	if err := errors.Join(err, os.Mkdir(filepath.Join(root, "run"), 0o755)); err != nil || len(scripts) != 2 {
		t.Fatalf("the page has %d scripts: %v", len(scripts), err)
	}
	// The lab has no systemd. So that checks the units, and the shell runs the service's command.
	systemctl := fmt.Sprintf(`set -e
systemctl() (
  cd %s/etc/systemd/system; unit=${!#}
  case $1 in
  enable) SYSTEMD_UNIT_PATH=$PWD: systemd-analyze verify --man=no "$unit" "${unit%%.timer}.service" 2>&1 | { ! grep shoal-backup; };;
  start) volume=${unit#*@}; unset ${!RESTIC_*}
    set -a; . "$(sed -n 's/^EnvironmentFile=//p' shoal-backup@.service)"
    $(sed -n "s/%%i/${volume%%.service}/; s/^ExecStart=//p" shoal-backup@.service);;
  esac
)
`, root)
	return systemctl + scripts[0], systemctl + scripts[1]
}

// TestBackupOfPostgreSQL follows docs/operate/backup.md with a database under writes.
func TestBackupOfPostgreSQL(t *testing.T) {
	long(t)
	t.Parallel()
	needContainers(t, "mmdebstrap", "restic", "systemd-analyze")
	d := &databases{site: own(t, "backup", lab.Options{Nodes: 2, Containers: true}), dir: t.TempDir()}
	d.loadExamples()
	d.ok("node1", "shoal net create app")
	d.ok("node1", "shoal svc create --name db --network app --update-monitor 200ms --constraint node.hostname==node1 "+
		"--health-cmd 'pg_isready -h localhost' --health-interval 300ms --health-retries 1 --health-start-period 2m "+
		"--env POSTGRES_USER=app --env POSTGRES_PASSWORD=secret --mount source=pg,target=/var/lib/postgresql/data postgres:debian "+
		"postgres -c max_wal_size=32MB -c min_wal_size=32MB -c shared_buffers=1MB")
	d.ok("node1", "shoal run -d --name w-db --node node2 --network app -- python3 %s write db %s/db.acked", d.script(), d.dir)
	d.writes("db")
	// Transfers keep a sum, and cause checkpoints.
	const sql = "shoal exec db.1 psql -U app -d postgres -Atc '%s'"
	d.ok("node1", sql, "create table accounts as select n, 0 as money, repeat(n::text, 50) from generate_series(1, 20000) n")
	d.ok("node1", "shoal exec -d db.1 sh -c '%s'", `while psql -U app -d postgres -c "update accounts set money = money + n % 2 * 2 - 1"; do :; done`)
	replica := d.runsOnce("db")

	first, restore := backupPage(t, d.dir)
	bash := func(script string) result { return d.on("node1", "bash", "-c", script) }
	acked := d.numbers("db.acked")
	if r := bash(first); r.code != 0 || !strings.Contains(r.err, "pg: paused db.1") {
		t.Fatalf("the first backup: exit status %d\n%s%s", r.code, r.out, r.err)
	}
	start, _, _ := strings.Cut(first, "chmod")
	start += "systemctl start shoal-backup@pg.service"
	for range 2 {
		d.writes("db")
		acked = d.numbers("db.acked")
		if r := bash(start); r.code != 0 {
			t.Fatalf("a further backup: exit status %d\n%s%s", r.code, r.out, r.err)
		}
	}
	// The export of the newest snapshot breaks off.
	broken := "shoal() { command shoal \"$@\" | head -c 100000; return 1; }; export -f shoal\n"
	if r := bash(broken + start); r.code == 0 {
		t.Fatalf("a backup whose export has failed succeeds:\n%s%s", r.out, r.err)
	}
	if now := d.runsOnce("db"); now.ID != replica.ID {
		t.Fatalf("the backups have replaced the replica with %s", now.Name)
	}

	d.ok("node1", "shoal kill -s STOP w-db")
	d.ok("node1", sql, "drop table numbers")
	if r := bash(restore); r.code != 0 {
		t.Fatalf("the restore: exit status %d\n%s%s", r.code, r.out, r.err)
	}
	has := strings.Fields(d.ok("node1", sql, "select n from numbers"))
	all := len(acked)
	if missing := slices.DeleteFunc(acked, func(n string) bool { return slices.Contains(has, n) }); len(missing) > 0 {
		t.Errorf("%d of %d acknowledged rows are missing", len(missing), all)
	}
	if got := d.ok("node1", sql, "select count(*), sum(money), max(money) > 0 from accounts"); got != "20000|0|t" {
		t.Errorf("the accounts are %s", got)
	}
	t.Logf("all %d rows are there", all)
}

// frozen returns a function that reports whether the program of a task is frozen.
func (s site) frozen(name string) func() bool {
	pid := s.task(name).Status.PID
	groups, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/cgroup")
	found := regexp.MustCompile(`(?m)^(?:\d+:freezer|0:):(.*)$`).FindSubmatch(groups)
	if found == nil {
		s.Fatalf("process %d has the control groups %q: %v", pid, groups, err)
	}
	return func() bool { return cgroup.Frozen(string(found[1])) }
}

// TestExportThaws interrupts exports of a volume with two writers and a reader.
func TestExportThaws(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "thaw", lab.Options{Nodes: 1, Containers: true})
	volumes := filepath.Join(s.dataDir("node1"), "volumes")
	if err := errors.Join(os.MkdirAll(volumes, 0o711), unix.Mount("tmpfs", volumes, "tmpfs", 0, "size=600m")); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Unmount(volumes, unix.MNT_DETACH) }()
	s.ok("node1", "shoal image load -i %s", boxWith(t, needContainers(t), nil).archive(t, "box:1"))
	s.ok("node1", "shoal volume create data")
	if err := os.WriteFile(filepath.Join(volumes, "data/_data/ballast"), make([]byte, 200<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	// Each number is written to the first name before the last, and the ballast is read between them.
	const count = "trap exit TERM; n=0; while :; do n=$((n+1)); echo $n >> /data/a$0; echo $n >> /data/z$0; busybox usleep 2000; done"
	for _, name := range []string{"one", "two"} {
		s.ok("node1", "shoal run -d --name %s -v data:/data --health-cmd 'busybox usleep 100000' --health-interval 10ms --health-retries 1 "+
			"box:1 '%s' %[1]s", name, count)
	}
	s.ok("node1", "shoal run -d --name reader -v data:/data:ro --stop-timeout 0 box:1 'exec sleep 1000'")
	one, two := s.frozen("one"), s.frozen("two")
	clean := func(after string) {
		t.Helper()
		s.eventually(30*time.Second, func() error {
			if left, _ := filepath.Glob(filepath.Join(volumes, ".gone-*")); one() || two() || len(left) > 0 {
				return fmt.Errorf("after %s: frozen: %t and %t, copies: %v", after, one(), two(), left)
			}
			return nil
		})
	}
	export := func(want string) {
		t.Helper()
		dir := t.TempDir()
		r := s.on("node1", "bash", "-c", "set -o pipefail; shoal volume export data | tar -x --exclude ballast -C "+dir)
		if r.code != 0 || !strings.HasPrefix(r.err, want) {
			t.Fatalf("exit status %d, %q, want %q", r.code, r.err, want)
		}
		for _, name := range []string{"one", "two"} {
			a, _ := os.ReadFile(filepath.Join(dir, "a"+name))
			z, _ := os.ReadFile(filepath.Join(dir, "z"+name))
			if ahead := strings.Count(string(a), "\n") - strings.Count(string(z), "\n"); len(z) == 0 || ahead != 0 && ahead != 1 {
				t.Errorf("the first file of %s is %d lines ahead of the last, which has %d bytes", name, ahead, len(z))
			}
		}
	}
	export("data: paused one, two for ")
	clean("an export")
	if events := s.ok("node1", "shoal events --since 1h --until 0s"); strings.Contains(events, "unhealthy") {
		t.Errorf("the pause has failed a health check:\n%s", events)
	}

	docker := s.dockerCLI("node1")
	docker.must("pause one")
	if export("data: paused two for "); !one() {
		t.Error("the export has ended a user's pause")
	}

	// during runs an export, and calls harm while that has frozen the writers.
	during := func(harm func(export *exec.Cmd)) {
		t.Helper()
		cmd, netns, err := s.Command(t.Context(), "node1", "shoal", "volume", "export", "-o", filepath.Join(t.TempDir(), "x.tar"), "data")
		if err == nil {
			err = nl.Do(netns, cmd.Start)
		}
		if err != nil {
			t.Fatal(err)
		}
		for limit := time.Now().Add(time.Minute); !two() && time.Now().Before(limit); {
			time.Sleep(100 * time.Microsecond)
		}
		harm(cmd)
		_ = cmd.Wait()
	}
	for try, hit := 0, false; !hit; try++ {
		if try == 10 {
			t.Fatal("the agent was never killed during the pause")
		}
		during(func(*exec.Cmd) { _ = s.KillAgent("node1") })
		hit = two()
		if err := s.Start(t.Context(), "node1"); err != nil {
			t.Fatal(err)
		}
		s.eventually(30*time.Second, func() error {
			if r := s.on("node1", "shoal", "exec", "two", "busybox", "true"); r.code != 0 {
				return errors.New(r.err)
			}
			return nil
		})
	}
	if got := docker.must("inspect -f {{.State.Paused}} one two"); !one() || strings.Join(strings.Fields(got), " ") != "true false" {
		t.Errorf("after the agent's restart, paused: %s", got)
	}
	docker.must("unpause one")
	clean("the agent's restart")
	during(func(export *exec.Cmd) { _ = export.Process.Signal(os.Interrupt) })
	clean("Ctrl-C")
	during(func(*exec.Cmd) { s.ok("node1", "shoal exec two busybox true") })
	during(func(*exec.Cmd) { docker.must("pause two") })
	if !two() || one() {
		t.Errorf("after a user's pause during the export's, frozen: %t and %t", one(), two())
	}
	docker.must("unpause two")

	if err := unix.Mount("", volumes, "", unix.MS_REMOUNT, "size=300m"); err != nil {
		t.Fatal(err)
	}
	s.fails("node1", "no room for a temporary copy", "shoal volume export -o %s/x.tar data", t.TempDir())
	clean("a full disk")
	other := t.TempDir()
	s.ok("node1", "shoal volume export --temp-dir %s -o %s/x.tar data", other, t.TempDir())
	if left, _ := os.ReadDir(other); len(left) > 0 {
		t.Errorf("the export has left %v", left)
	}
	clean("a copy on another disk")
	docker.must("pause one two")
	export("warning: the node has no room")
	docker.must("unpause one two")
	if r := s.on("node1", "bash", "-c", "shoal volume export --no-pause data > /dev/null"); r.code != 0 || !strings.Contains(r.err, "may be inconsistent: one, two") {
		t.Errorf("--no-pause: exit status %d, %q", r.code, r.err)
	}
}
