package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/leftover"
)

// site is a lab of two nodes that runs one build.
type site struct {
	*lab.Lab
	api *client.Client
	dir string // for the files of the cases
}

// inLab calls use with a new lab, and removes the lab afterwards.
func inLab(ctx context.Context, binary string, use func(context.Context, *site) error) (err error) {
	if binary, err = filepath.Abs(binary); err != nil {
		return err
	}
	if os.Geteuid() != 0 {
		return errors.New("the comparison of stack files and answers starts a lab: run it as root")
	}
	name := fmt.Sprintf("m%d", os.Getpid()%100_000)
	release, err := leftover.Hold("lab", name)
	if err != nil {
		return err
	}
	l, err := lab.Up(ctx, lab.Options{Unencrypted: true, Name: name, Nodes: 2, Containers: true, Binary: binary})
	if err != nil {
		release()
		return err
	}
	s := &site{Lab: l, api: client.New(l.Nodes()[0].Socket)}
	if s.dir, err = os.MkdirTemp("", "meaning"); err == nil {
		err = errors.Join(use(ctx, s), os.RemoveAll(s.dir))
	}
	if down := l.Down(context.WithoutCancel(ctx)); down != nil { // the next end-to-end tests remove the lab
		return errors.Join(err, down)
	}
	release()
	return err
}

// shoal runs command lines on a node, and stops at the first that fails.
func (s *site) shoal(ctx context.Context, node string, lines ...string) error {
	for _, line := range lines {
		if _, err := s.Run(ctx, node, append([]string{s.Binary}, strings.Fields(line)...)...); err != nil {
			return err
		}
	}
	return nil
}

// await repeats a check until it passes, for up to a minute.
func await(ctx context.Context, check func() error) error {
	for end := time.Now().Add(time.Minute); ; {
		err := check()
		if err == nil || time.Now().After(end) || !sleep.For(ctx, 50*time.Millisecond) {
			return err
		}
	}
}
