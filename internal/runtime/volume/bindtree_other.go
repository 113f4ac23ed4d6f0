//go:build !linux

package volume

import "errors"

func bindTree(string, string) error { return errors.ErrUnsupported }
