// Package localfile writes files on the machine that the command runs on.
package localfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// Download writes the data of a stream's messages to out, and closes the stream.
func Download[T any](stream rpc.ServerStreamForClient[T], out io.Writer, data func(*T) []byte) error {
	defer stream.Close()
	for stream.Receive() {
		if _, err := out.Write(data(stream.Msg())); err != nil {
			return err
		}
	}
	return stream.Err()
}

// NotInPlaceOf refuses to write a file where a device, a pipe or a socket is. Files are written whole and then
// renamed, so root would replace /dev/null with a regular file.
func NotInPlaceOf(path string) error {
	i, err := os.Stat(path)
	if err != nil { // of a file that can't be written there, the write tells
		return nil
	}
	what := ""
	switch m := i.Mode(); {
	case m&os.ModeDevice != 0:
		what = "device"
	case m&os.ModeNamedPipe != 0:
		what = "pipe"
	case m&os.ModeSocket != 0:
		what = "socket"
	default:
		return nil
	}
	return fmt.Errorf("%s is a %s, not a regular file: write to standard output and redirect it", path, what)
}

func dirOf(path string) string {
	dir, _ := filepath.Split(path)
	return cmp.Or(dir, ".")
}

// Archive returns where a command writes an archive: standard output, or a file that appears with the given mode when
// done is called without an error.
func Archive(c *cli.Env, cmd *cobra.Command, path string, mode os.FileMode) (out io.Writer, done func(error) error, err error) {
	if path == "" {
		if c.OutIsTerminal() {
			return nil, nil, cli.UsageError(cmd, errors.New("won't write an archive to a terminal: use -o FILE, or redirect the output"))
		}
		return cli.Raw(c.Out), func(err error) error { return err }, nil
	}
	if err := NotInPlaceOf(path); err != nil {
		return nil, nil, err
	}
	f, err := os.CreateTemp(dirOf(path), ".shoal-save-")
	if err != nil {
		return nil, nil, err
	}
	return f, func(err error) error {
		err = errors.Join(err, f.Close())
		if err == nil {
			err = errors.Join(os.Chmod(f.Name(), mode), os.Rename(f.Name(), path))
		}
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
		return err
	}, nil
}
