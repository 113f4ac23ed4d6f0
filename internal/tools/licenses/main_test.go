package main

import (
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestNotices(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	got, err := notices(fstest.MapFS{
		"LICENSE.md": file("a"), "NOTICE": file("b"), "licence": file("c"),
		"LICENSE.docs": file("no"), "license.go": file("no"), "README": file("no"), "license/LICENSE": file("no"),
	})
	if err != nil || got != "a\nb\nc" {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestIdentify(t *testing.T) {
	apache, err := os.ReadFile("../../../LICENSE")
	if err != nil {
		t.Fatal(err)
	}
	_, mit, err := preact(os.DirFS("../../feature/ui"))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := identify(mit + string(apache) + mit); err != nil || !slices.Equal(got, []string{"Apache-2.0", "MIT"}) {
		t.Errorf("two licences give %v, %v", got, err)
	}
	for text, want := range map[string]string{
		"All rights reserved.":                                 "found no licence",
		mit + "https://creativecommons.org/licenses/by-nc/4.0": "CC-BY-NC-4.0 is not known to be compatible",
	} {
		if _, err := identify(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
