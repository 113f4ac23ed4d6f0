package nodeapi

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path"
	"syscall"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/apierr"
)

// StatPath tells what a bind mount of a path would find.
func (a *Server) StatPath(_ context.Context, req *shoalv1.StatPathRequest) (*shoalv1.StatPathResponse, error) {
	if !path.IsAbs(req.GetPath()) { // as that of a client on Windows
		return &shoalv1.StatPathResponse{Kind: api.PathMissing}, nil
	}
	kind, err := kindOf(a.cfg.Files.Source(req.GetPath()))
	if err != nil {
		return nil, apierr.Invalid("%s", err)
	}
	return &shoalv1.StatPathResponse{Kind: kind}, nil
}

func kindOf(name string) (string, error) {
	info, err := os.Stat(name)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		return api.PathMissing, nil
	case err != nil:
		return "", err
	case info.Mode().IsRegular():
		return api.PathFile, nil
	case !info.IsDir():
		return api.PathOther, nil
	}
	dir, err := os.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return "", err
	}
	defer dir.Close()
	if _, err = dir.Readdirnames(1); errors.Is(err, io.EOF) {
		return api.PathEmpty, nil
	}
	return api.PathDirectory, err
}
