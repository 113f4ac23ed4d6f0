package main

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// writerProgram changes a page of a large file, and notes the time, about 50 times a second. It keeps the large files
// open for writing, as a database does.
const writerProgram = `trap exit TERM; busybox nc -ll -p 80 -e true &
for table in /data/table*; do busybox sleep 100000 >> $table & done
while :; do
  busybox dd if=/dev/urandom of=/data/table0 bs=8k count=1 seek=$((RANDOM % 8192)) conv=notrunc 2>/dev/null
  read up _ < /proc/uptime; echo $up >> /data/beats; busybox sleep 0.02
done`

// tarReceiver gives tar a connection as its input, and closes that when the files are on the disk.
const tarReceiver = `import socket, subprocess, sys
s = socket.create_server(("", 9000)); print(flush=True); c, _ = s.accept()
subprocess.run(["tar", "-C", sys.argv[1], "-b", "2048", "-B", "-xf", "-"], stdin=c, check=True)
subprocess.run(["sync", "-f", sys.argv[1]], check=True)`

// volumes measures the move of a volume of 2 GB under a writer, beside tar over the same link, and its export.
func (b *bench) volumes() (err error) {
	defer func() {
		_, derr := b.shoal("lab", "down", "--name", b.lab)
		err = errors.Join(err, derr)
	}()
	if err := b.writerLab(); err != nil {
		return err
	}
	var tars, moves, pauses, restarts, freezes []float64
	for round := range b.rounds {
		from, to := 1+round%2, 2-round%2
		tar, err := b.tarCopy(from, to)
		if err != nil {
			return err
		}
		move, pause, err := b.paused(to, "shoal", "volume", "move", "-q", "data", fmt.Sprint("node", to))
		if err != nil {
			return err
		}
		if err := b.awaitErased(from); err != nil {
			return err
		}
		_, restart, err := b.paused(to, "shoal", "svc", "update", "-q", "--force", "writer")
		if err != nil {
			return err
		}
		export, freeze, err := b.paused(to, "sh", "-c", fmt.Sprintf("shoal volume export --node node%d data > /dev/null", to))
		if err != nil {
			return err
		}
		say("round %d: tar %.1f s, move %.1f s, pause %.2f s, restart %.2f s, export %.1f s, pause %.2f s",
			round+1, tar, move, pause, restart, export, freeze)
		freezes = append(freezes, freeze)
		tars, moves, pauses, restarts = append(tars, tar), append(moves, move), append(pauses, pause), append(restarts, restart)
	}
	fmt.Printf("| 2 GB, median of %d | s | spread | to `tar \\| tar` |\n|---|---|---|---|\n", b.rounds)
	for _, row := range []struct {
		name    string
		seconds []float64
	}{
		{"`tar \\| tar`", tars}, {"`shoal volume move`", moves}, {"the writer's pause in the move", pauses},
		{"its pause in a restart without a move", restarts}, {"its pause in `shoal volume export`", freezes},
	} {
		fmt.Printf("| %s | %.2f | ±%.0f %% | %.2f |\n", row.name, median(row.seconds), spread(row.seconds)*50, median(row.seconds)/median(tars))
	}
	return nil
}

func (b *bench) volumeDir(node int) string {
	return fmt.Sprintf("/run/shoal-lab-%s/node%d/data/volumes/data/_data", b.lab, node)
}

// awaitErased waits until a node has deleted the files of the volume's old copy.
func (b *bench) awaitErased(node int) error {
	for limit := time.Now().Add(5 * time.Minute); time.Now().Before(limit); time.Sleep(100 * time.Millisecond) {
		if left, err := filepath.Glob(filepath.Join(b.volumeDir(node), "../../.gone-*")); len(left) == 0 {
			return err
		}
	}
	return fmt.Errorf("node%d doesn't delete its old copy", node)
}

// boxLab starts two nodes that have busybox as the image box:1. The first has the volume data.
func (b *bench) boxLab() error {
	path, err := exec.LookPath("busybox")
	if err != nil {
		return err
	}
	busybox, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	image, err := imagefile.New(runtime.GOARCH, map[string]any{"Entrypoint": []string{"/bin/busybox", "sh", "-c"}, "Env": []string{"PATH=/bin"}},
		imagefile.File{Name: "bin", Mode: 0o755}, imagefile.File{Name: "bin/busybox", Mode: 0o755, Data: busybox})
	if err != nil {
		return err
	}
	archive, err := image.Archive("box:1")
	file := filepath.Join(b.bin, "bench-box.tar")
	if err := errors.Join(err, os.WriteFile(file, archive, 0o600)); err != nil {
		return err
	}
	defer os.Remove(file)
	for _, args := range [][]string{{"lab", "up", "--encrypt=false", "--name", b.lab, "--nodes", "2"}, {"lab", "load", "--name", b.lab, file}} {
		if _, err := b.shoal(args...); err != nil {
			return err
		}
	}
	_, err = b.on("node1", "shoal", "volume", "create", "data")
	return err
}

// writerLab starts two nodes, and the writer on a volume of node1.
func (b *bench) writerLab() error {
	if err := b.boxLab(); err != nil {
		return err
	}
	if err := fillVolume(b.volumeDir(1)); err != nil {
		return err
	}
	_, err := b.on("node1", "shoal", "svc", "create", "-q", "--name", "writer", "--update-monitor", "100ms", "--mount", "source=data,target=/data", "box:1", writerProgram)
	return err
}

// fillVolume writes 1 GB in 16 files, and 1 GB in 8,192 files.
func fillVolume(dir string) error {
	noise := rand.NewChaCha8([32]byte{})
	for i := range 16 + 8192 {
		name, size := fmt.Sprint("table", i), int64(64<<20)
		if i >= 16 {
			name, size = fmt.Sprintf("%d/%d", i%64, i), 128<<10
		}
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755); err != nil {
			return err
		}
		f, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		_, err = io.CopyN(f, noise, size)
		if err := errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// tarCopy returns the seconds that tar takes to copy the volume to another node's disk.
func (b *bench) tarCopy(from, to int) (float64, error) {
	dir, err := os.MkdirTemp(fmt.Sprintf("/run/shoal-lab-%s/node%d", b.lab, to), "tar")
	if err != nil {
		return 0, err
	}
	defer os.RemoveAll(dir)
	receiver := exec.Command(filepath.Join(b.bin, "shoal"), "lab", "exec", "--name", b.lab, fmt.Sprint("node", to), "--", "python3", "-c", tarReceiver, dir)
	receiver.Stderr = os.Stderr
	listens, err := receiver.StdoutPipe()
	if err := errors.Join(err, receiver.Start()); err != nil {
		return 0, err
	}
	_, _ = listens.Read(make([]byte, 1)) // if it has failed, so does the sender
	unix.Sync()
	began := time.Now()
	// Status 1 says that the writer has changed a file meanwhile.
	send := fmt.Sprintf("tar -C %s -b 2048 -cf - . > /dev/tcp/172.30.0.%d/9000; [ $? -le 1 ]", b.volumeDir(from), to)
	if _, err := b.on(fmt.Sprint("node", from), "bash", "-c", send); err != nil {
		return 0, errors.Join(err, receiver.Process.Signal(unix.SIGTERM), receiver.Wait())
	}
	err = receiver.Wait()
	return time.Since(began).Seconds(), err
}

// paused runs a command after which the writer is on a node. It returns the seconds that the command took, and the
// longest time in which the writer wrote nothing.
func (b *bench) paused(node int, args ...string) (took, pause float64, err error) {
	unix.Sync()
	uptime, err := os.ReadFile("/proc/uptime")
	if err != nil {
		return 0, 0, err
	}
	since, _ := strconv.ParseFloat(strings.Fields(string(uptime))[0], 64)
	began := time.Now()
	if _, err := b.on("node1", args...); err != nil {
		return 0, 0, err
	}
	took = time.Since(began).Seconds()
	beats, err := os.ReadFile(filepath.Join(b.volumeDir(node), "beats"))
	for line := range strings.Lines(string(beats)) {
		if at, _ := strconv.ParseFloat(strings.TrimSpace(line), 64); at > since {
			pause, since = max(pause, at-since), at
		}
	}
	return took, pause, err
}
