package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file runs nginx, Redis and PostgreSQL, and their own tools as clients.

// programs has the files of the servers and their clients.
type programs struct {
	dir   string
	small bool // the machine is emulated, so counted loads are smaller
	ends  []func()
}

// answerSizes are the files that nginx serves, by their names.
var answerSizes = map[string]int{"1kB": 1e3, "100kB": 1e5, "1MB": 1e6}

const nginxConfig = `daemon off; worker_processes 1; pid %[1]s/nginx.pid; error_log stderr;
events { worker_connections 4096; }
http { access_log off; sendfile on; keepalive_requests 1000000000; server { listen 80 backlog=4096; root %[2]s; } }
`

// asNobody runs PostgreSQL's programs, which refuse root.
const asNobody = "setpriv --reuid nobody --regid nogroup --clear-groups"

// postgresPath is the PATH with the directory of PostgreSQL's programs, whose wrappers are slow to start.
func postgresPath() string {
	dirs, _ := filepath.Glob("/usr/lib/postgresql/*/bin") // the pattern is valid
	slices.Reverse(dirs)
	return strings.Join(append(dirs, os.Getenv("PATH")), ":")
}

func shell(script string, args ...string) error {
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+postgresPath())
	out, err := cmd.CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

// database returns a directory with pgbench's tables. It keeps that, because a guest would take minutes to make it.
func (b *bench) database() (string, error) {
	kept := filepath.Join(b.bin, "bench-postgres")
	if _, err := os.Stat(kept); err == nil {
		return kept, nil
	}
	return kept, shell(`work=$(mktemp -d); trap 'rm -rf "$work"' EXIT; chown nobody "$work"; cd "$work"
		`+asNobody+` sh -ec 'initdb -D db -U postgres -A trust --no-sync --wal-segsize 1 --no-locale
			echo "host all all all trust" >>db/pg_hba.conf
			pg_ctl -D db -l log -w -o "-c listen_addresses= -k $PWD -c max_wal_size=4MB -c min_wal_size=2MB" start
			trap "pg_ctl -D db -w stop" EXIT
			pgbench -i -q -s 2 -h "$PWD" -U postgres postgres'
		cp -a db "$1.part"; mv "$1.part" "$1"`, kept)
}

// prepare makes the files that all servers and clients share. Call stop also if it fails.
func (p *programs) prepare() (err error) {
	p.dir, err = os.MkdirTemp("", "shoal-bench-")
	if err != nil {
		return err
	}
	errs := []error{os.Chmod(p.dir, 0o755), os.WriteFile(filepath.Join(p.dir, "resolv.conf"), []byte("nameserver 127.0.0.11\n"), 0o644)}
	for name, size := range answerSizes {
		content := make([]byte, size)
		_, _ = rand.Read(content) // it never fails
		errs = append(errs, os.WriteFile(filepath.Join(p.dir, name), content, 0o644))
	}
	return errors.Join(errs...)
}

// serve starts the servers of ways, and waits until they answer. Without a database, it starts only nginx and iperf3.
func (p *programs) serve(ways []way, database string) error {
	started := map[place]bool{}
	for i, w := range ways {
		if started[w.at] {
			continue
		}
		started[w.at] = true
		dir := filepath.Join(p.dir, strconv.Itoa(i))
		err := errors.Join(os.Mkdir(dir, 0o755), os.WriteFile(filepath.Join(dir, "nginx.conf"), fmt.Appendf(nil, nginxConfig, dir, p.dir), 0o644))
		script := `cd "$0"; nginx -e stderr -c "$0/nginx.conf" & iperf3 -s -p ` + streamPort + ` >/dev/null &`
		if database != "" {
			err = errors.Join(err, shell(`cp -a "$1" "$2/db"`, database, dir))
			// Its own processes and IPC objects end with it, whatever their groups are.
			script += ` redis-server --save '' --protected-mode no >/dev/null &
				unshare -i -p -f --kill-child ` + asNobody + ` postgres -D db -h '*' -k '' -c dynamic_shared_memory_type=sysv 2>/dev/null &`
		}
		if err != nil {
			return err
		}
		cmd := w.at.plain("sh", "-c", script+" wait", dir)
		cmd.Env, cmd.Stderr = append(os.Environ(), "PATH="+postgresPath()), os.Stderr
		end, err := serve(cmd)
		if err != nil {
			return err
		}
		p.ends = append(p.ends, end)
	}
	for _, w := range ways {
		checks := [][]string{{"curl", "-sf", "--noproxy", "*", "-m", "5", "http://" + w.to + "/1kB"}}
		if database != "" {
			checks = append(checks, []string{"redis-cli", "-e", "-h", w.to, "set", "key:__rand_int__", strings.Repeat("x", 100)},
				[]string{"pg_isready", "-h", w.to})
		}
		for _, check := range checks {
			if err := eventually(context.Background(), func() error { _, err := p.ask(w, check...); return err }); err != nil {
				return fmt.Errorf("%s: no answer: %w", w.name, err)
			}
		}
	}
	return nil
}

func (p *programs) stop() error {
	for _, end := range p.ends {
		end()
	}
	if p.dir == "" {
		return nil
	}
	return os.RemoveAll(p.dir)
}

// client is a program at the beginning of a way, with the resolver of tasks and containers.
func (p *programs) client(w way, args ...string) *exec.Cmd {
	cmd := w.from.plain(append([]string{"unshare", "-m", "sh", "-c", `mount --bind "$0" /etc/resolv.conf && exec "$@"`,
		filepath.Join(p.dir, "resolv.conf")}, args...)...)
	cmd.Env = append(os.Environ(), "PATH="+postgresPath(), "PGUSER=postgres", "PGSSLMODE=disable", "PGGSSENCMODE=disable")
	return cmd
}

func (p *programs) ask(w way, args ...string) (string, error) {
	out, err := p.client(w, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", args[0], err, out)
	}
	return string(out), nil
}

// figure runs a client, and returns the number that a pattern finds in its output.
func (p *programs) figure(w way, pattern *regexp.Regexp, args ...string) ([]float64, error) {
	out, err := p.ask(w, args...)
	if err != nil {
		return nil, err
	}
	m := pattern.FindStringSubmatch(out)
	if m == nil || wrkFailed.MatchString(out) {
		return nil, fmt.Errorf("no figure in the output of %s, or failures: %s", args[0], out)
	}
	x, err := strconv.ParseFloat(m[1], 64)
	return []float64{x}, err
}

// fetch returns how many answers of a size wrk gets in a second.
func (p *programs) fetch(w way, size string, keep bool, connections, seconds int) ([]float64, error) {
	args := []string{"wrk", "-t1", "-c" + strconv.Itoa(connections), "-d" + strconv.Itoa(seconds), "--timeout", "60"}
	if !keep {
		args = append(args, "-H", "Connection: close")
	}
	args = append(args, "http://"+w.to+"/"+size)
	if !p.small || size == "1kB" {
		return p.figure(w, wrkRate, args...)
	}
	// A guest completes only a few large answers in a second, so the unfinished ones count by their bytes.
	rate, err := p.figure(w, wrkMebibytes, args...)
	if err != nil {
		return nil, err
	}
	return []float64{rate[0] * (1 << 20) / float64(answerSizes[size])}, nil
}

var (
	wrkMebibytes = regexp.MustCompile(`Transfer/sec:\s+([0-9.]+)MB`)
	redisRate    = regexp.MustCompile(`"GET","([0-9.]+)"`)
	pgbenchRate  = regexp.MustCompile(`tps = ([0-9.]+)`)
)

// Rows of the applications' tables that others cite.
const (
	rowSmallAnswers = "nginx, 1 kB, keep-alive, requests/s"
	rowLargeAnswers = "nginx, 1 MB, new connections, requests/s"
	rowRedis        = "Redis, requests/s"
	rowPgbench      = "`pgbench -S`, transactions/s"
	rowDump         = "`pg_dump`, MB/s"
)

// loads returns a probe for each load of the programs.
func (p *programs) loads() (all []probe) {
	add := func(row string, take func(way) ([]float64, error)) { all = append(all, probe{[]string{row}, take}) }
	clients, requests := 16, 30000
	if p.small {
		clients, requests = 4, 1500
	}
	for _, size := range []string{"1 kB", "100 kB", "1 MB"} {
		for _, kind := range []string{"keep-alive", "new connections"} {
			add("nginx, "+size+", "+kind+", requests/s", func(w way) ([]float64, error) {
				return p.fetch(w, strings.ReplaceAll(size, " ", ""), kind == "keep-alive", clients, 1)
			})
		}
	}
	for _, r := range []struct {
		row             string
		depth, multiple int
	}{{rowRedis, 1, 1}, {"Redis, pipelines of 16, requests/s", 16, 10}} {
		add(r.row, func(w way) ([]float64, error) {
			return p.figure(w, redisRate, "redis-benchmark", "--csv", "-h", w.to, "-t", "get", "-c", strconv.Itoa(clients),
				"-P", strconv.Itoa(r.depth), "-n", strconv.Itoa(requests*r.multiple))
		})
	}
	add(rowPgbench, func(w way) ([]float64, error) {
		return p.figure(w, pgbenchRate, "pgbench", "-S", "-n", "-h", w.to, "-c", strconv.Itoa(clients/2), "-T", "1", "postgres")
	})
	add(rowDump, p.dump)
	return all
}

// byteCount counts what is written to it.
type byteCount int

func (n *byteCount) Write(b []byte) (int, error) {
	*n += byteCount(len(b))
	return len(b), nil
}

func (p *programs) dump(w way) ([]float64, error) {
	var size byteCount
	cmd := p.client(w, "pg_dump", "-h", w.to, "postgres")
	cmd.Stdout, cmd.Stderr = &size, os.Stderr
	start := time.Now()
	err := cmd.Run()
	return []float64{float64(size) / 1e6 / time.Since(start).Seconds()}, err
}

// stream is way.stream to a name.
func (p *programs) stream(w way) ([]float64, error) {
	seconds := "1"
	if p.small { // the data in the buffers would be a large part of one
		seconds = "2"
	}
	rate, err := w.iperfBy(func(args ...string) *exec.Cmd { return p.client(w, args...) }, "-t", seconds, "-p", streamPort)
	return []float64{rate}, err
}
