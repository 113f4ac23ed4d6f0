package main

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestFilesAreCurrent(t *testing.T) {
	const root = "../../../api"
	req, err := compile(root, []string{"shoal/v1/shoal.proto"})
	if err != nil {
		t.Fatal(err)
	}
	files, err := ownFiles(root, req)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, err := os.ReadFile(filepath.Join(root, name)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("%s is out of date (%v): run 'make generate'", filepath.Join("api", name), err)
		}
	}
}
