package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/docker/go-units"
	"github.com/moby/go-archive"
	"github.com/moby/go-archive/compression"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/localfile"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/msgio"
)

func cpCmd(c *cli.Env) *cobra.Command {
	var k copying
	cmd := &cobra.Command{Use: "cp [flags] TASK:PATH DEST|-\n  shoal cp [flags] SRC|- TASK:PATH", Short: "Copy files between a task and this machine", Args: cli.Exactly(2),
		Long: `Cp copies files or directories between a task on any node and this machine. The task has to
be running, or a stopped container that can be started again. SERVICE.SLOT names a replica,
such as web.1.

As in docker cp, a directory is copied into the destination if that exists, and otherwise
created under that name. SRC/. copies only the directory's contents. Use - for a tar archive
on standard input (optionally compressed) or output.

Copied files belong to root in the task, and to you on this machine. -a keeps numeric user
and group IDs.`,
		Example: "  shoal cp c1:/etc/hosts .\n  shoal cp site/. web.1:/srv/www\n  shoal cp c1:/var/log - | tar tv\n  tar c data | shoal cp - c1:/srv",
		RunE: func(cmd *cobra.Command, args []string) error {
			from, src := taskPath(args[0])
			to, dst := taskPath(args[1])
			switch {
			case from != "" && to != "":
				return cli.UsageError(cmd, errors.New("copying between tasks is not supported: use 'shoal cp TASK:PATH - | shoal cp - TASK:PATH'"))
			case from == "" && to == "":
				return cli.UsageError(cmd, errors.New("must specify at least one task source: TASK:PATH"))
			case src == "" || dst == "":
				return cli.UsageError(cmd, errors.New("the path is empty"))
			case from != "":
				return k.out(cmd.Context(), c, from, src, dst)
			}
			return k.in(cmd.Context(), c, src, to, dst)
		}}
	f := cmd.Flags()
	f.BoolVarP(&k.archive, "archive", "a", false, "archive mode: copy numeric user and group IDs too")
	f.BoolVarP(&k.follow, "follow-link", "L", false, "follow symbolic links in the source path")
	f.BoolVarP(&k.quiet, "quiet", "q", false, "suppress the message after a successful copy")
	return cmd
}

// taskPath takes TASK:PATH apart; a path of this machine has no task. As Docker has it,
// one that begins with / or . is this machine's, whatever follows.
func taskPath(arg string) (task, path string) {
	if filepath.IsAbs(arg) || arg == "-" {
		return "", arg
	}
	task, path, ok := strings.Cut(arg, ":")
	if !ok || strings.HasPrefix(task, ".") {
		return "", arg
	}
	return task, path
}

// copying is a cp.
type copying struct{ archive, follow, quiet bool }

// stream begins a copy on a task's node. Its end is that of the context.
func (k copying) stream(ctx context.Context, c *cli.Env, ref string, start *shoalv1.CopyRequest_Start) (rpc.BidiStreamForClient[shoalv1.CopyRequest, shoalv1.CopyResponse], string, error) {
	t, err := c.RunningTask(ctx, ref)
	if err != nil {
		return nil, "", c.PointTo(ctx, ref, err, "its tasks are REPLICAS")
	}
	if t.Node == "" {
		return nil, "", fmt.Errorf("task %s is %s and not on a node yet", t.Name, t.GetStatus().GetState())
	}
	start.Task = t.Id
	s := c.Node().Copy(rpc.OnNode(ctx, t.Node))
	if err := s.Send(&shoalv1.CopyRequest{Msg: &shoalv1.CopyRequest_Start_{Start: start}}); err != nil && !errors.Is(err, io.EOF) {
		return nil, "", c.API().Explain(err)
	}
	return s, t.Name, nil
}

// out copies out of a task.
func (k copying) out(ctx context.Context, c *cli.Env, ref, src, dst string) error {
	if dst == "-" && c.OutIsTerminal() {
		return errors.New("refusing to write an archive to a terminal: send it to a file or a pipe")
	}
	var at archive.CopyInfo
	if dst != "-" {
		var err error
		if err := localfile.NotInPlaceOf(dst); err != nil {
			return err
		}
		if dst, err = localPath(dst); err != nil {
			return err
		}
		if at, err = archive.CopyInfoDestinationPath(dst); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, name, err := k.stream(ctx, c, ref, &shoalv1.CopyRequest_Start{Path: src, Follow: k.follow})
	if err != nil {
		return err
	}
	_ = s.CloseRequest()
	first, err := s.Receive()
	if first, err = answered(c, first, err, name); err != nil {
		return err
	}
	found := first.GetSource()
	content := &counted{r: &msgio.Reader{Next: func() ([]byte, error) {
		msg, err := s.Receive()
		msg, err = answered(c, msg, err, name)
		return msg.GetData(), err
	}}}
	if dst == "-" {
		_, err := io.Copy(cli.Raw(c.Out), content)
		return err
	}
	path := "/" + strings.TrimLeft(found.GetPath(), "/") // Windows would take //NAME for a server
	info := archive.CopyInfo{Path: path, Exists: true, IsDir: found.GetDir(), RebaseName: found.GetRebase()}
	dir, prepared, err := archive.PrepareArchiveCopy(content, info, at)
	if err != nil {
		return fmt.Errorf("%s: %w", dst, err)
	}
	defer prepared.Close()
	if err := archive.UntarUncompressed(prepared, dir, &archive.TarOptions{NoLchown: !k.archive, NoOverwriteDirNonDir: true}); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, prepared); err != nil { // the node's last word is whether all went well
		return err
	}
	k.done(c, content.n.Load(), dst)
	return nil
}

// in copies into a task.
func (k copying) in(ctx context.Context, c *cli.Env, src, ref, dst string) error {
	if src == "-" && c.InIsTerminal() {
		return cli.ErrArchiveAtTerminal
	}
	start := &shoalv1.CopyRequest_Start{Path: dst, In: true, Owners: k.archive}
	var content io.ReadCloser
	var err error
	if src == "-" {
		if content, err = compression.DecompressStream(c.In); err != nil {
			return fmt.Errorf("standard input: %w", err)
		}
	} else {
		if src, err = localPath(src); err != nil {
			return err
		}
		info, err := archive.CopyInfoSourcePath(src, k.follow)
		if err != nil {
			return err
		}
		if content, err = archive.TarResource(info); err != nil {
			return err
		}
		start.Source = &shoalv1.CopySource{Path: filepath.ToSlash(info.Path), Dir: info.IsDir, Rebase: info.RebaseName}
	}
	defer content.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	s, name, err := k.stream(ctx, c, ref, start)
	if err != nil {
		return err
	}
	sent := &counted{r: content}
	go func() { // ends with the archive, or what it is sent by; the node may refuse it before
		defer func() { _ = s.CloseRequest() }()
		for buf := make([]byte, 64<<10); ; {
			n, err := sent.Read(buf)
			if n > 0 && s.Send(&shoalv1.CopyRequest{Msg: &shoalv1.CopyRequest_Data{Data: buf[:n]}}) != nil {
				return
			}
			if errors.Is(err, io.EOF) {
				_ = s.Send(&shoalv1.CopyRequest{Msg: &shoalv1.CopyRequest_Eof{Eof: true}})
				return
			}
			if err != nil {
				cancel(err)
				return
			}
		}
	}()
	msg, err := s.Receive()
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if _, err := answered(c, msg, err, name); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	k.done(c, sent.n.Load(), ref+":"+dst)
	return nil
}

// answered is what a node says of a copy; io.EOF once it is whole.
func answered(c *cli.Env, msg *shoalv1.CopyResponse, err error, task string) (*shoalv1.CopyResponse, error) {
	switch {
	case errors.Is(err, io.EOF):
		return nil, fmt.Errorf("task %s: the connection to its node was lost during the copy: copy it again", task)
	case err != nil:
		return nil, c.API().Explain(err)
	case msg.GetFailed() != "":
		return nil, errors.New(msg.GetFailed())
	case msg.GetDone():
		return nil, io.EOF
	}
	return msg, nil
}

func (k copying) done(c *cli.Env, n int64, to string) {
	if !k.quiet {
		fmt.Fprintf(c.Err, "Successfully copied %s to %s\n", units.HumanSize(float64(n)), to)
	}
}

// localPath is absolute, and has the ending of what was typed, which counts.
func localPath(p string) (string, error) {
	abs, err := filepath.Abs(p)
	return archive.PreserveTrailingDotOrSeparator(abs, p), err
}

// counted counts what is read.
type counted struct {
	r io.Reader
	n atomic.Int64 // read and counted beside each other
}

func (c *counted) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n.Add(int64(n))
	return n, err
}
