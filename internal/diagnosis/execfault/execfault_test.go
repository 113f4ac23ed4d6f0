package execfault

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// program is an ELF header for a machine (elf(5)), with a loader if there is one.
func program(machine uint16, loader string) string {
	b := append([]byte("\x7fELF\x02\x01\x01"), make([]byte, 9)...)
	le := binary.LittleEndian
	b = le.AppendUint16(le.AppendUint16(b, 2), machine)
	b = le.AppendUint32(b, 1)
	b = le.AppendUint64(le.AppendUint64(le.AppendUint64(b, 0), 64), 0) // entry, program headers, section headers
	b = le.AppendUint32(b, 0)
	for _, n := range []uint16{64, 56, 1, 0, 0, 0} {
		b = le.AppendUint16(b, n)
	}
	kind := uint32(1) // PT_LOAD
	if loader != "" {
		kind = 3 // PT_INTERP
	}
	b = le.AppendUint32(le.AppendUint32(b, kind), 4)
	for _, n := range []uint64{64 + 56, 0, 0, uint64(len(loader) + 1), 0, 1} {
		b = le.AppendUint64(b, n)
	}
	return string(b) + loader + "\x00"
}

const (
	amd64 = 62
	arm64 = 183
	s390x = 22
)

func TestOf(t *testing.T) {
	root := t.TempDir()
	other := uint16(s390x)
	own := program(uint16(nativeMachine(t)), "")
	for name, text := range map[string]string{
		"bin/sh": own, "bin/good": "#! /bin/sh -e\necho", "bin/crlf": "#!/bin/sh\r\necho\r\n", "bin/env-crlf": "#!/usr/bin/env bash\r\n", "bin/missing": "#!/usr/bin/python3\n",
		"bin/text": "echo hello\n", "bin/empty": "", "bin/bom": "\xef\xbb\xbf#!/bin/sh\n", "bin/utf16": "\xff\xfe#\x00!\x00", "bin/other": program(other, ""),
		"bin/glibc": program(uint16(nativeMachine(t)), "/lib64/ld-linux-x86-64.so.2"), "bin/cut": own[:20], "bin/byother": "#!/bin/other\n", "bin/loop": "#!/bin/loop\n", "bin/none": "#!\n",
	} {
		file := filepath.Join(root, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for file, target := range map[string]string{"bin/link": "/bin/sh", "bin/escape": "../../../../bin/sh", "bin/dead": "/nowhere"} {
		if err := os.Symlink(target, filepath.Join(root, file)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(root, "bin/plain"), []byte("#!/bin/sh\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		code int
		want string
	}{
		{"/bin/sh", 0, ""}, {"/bin/good", 0, ""}, {"good", 0, ""}, {"./good", 0, ""}, {"/bin/link", 0, ""}, {"/bin/escape", 0, ""}, {"/bin/loop", 0, ""},
		{"/bin/crlf", 127, "ends in CR LF, so its interpreter /bin/sh is not found"},
		{"/bin/env-crlf", 127, "/usr/bin/env: no such file or directory"},
		{"/bin/missing", 127, "the interpreter in the first line of /bin/missing can't be executed: /usr/bin/python3: no such file or directory"},
		{"/bin/text", 126, "neither a program for Linux nor a script"}, {"/bin/empty", 126, "is empty"}, {"/bin/none", 126, "names no interpreter"},
		{"/bin/bom", 126, "byte order mark"}, {"/bin/utf16", 126, "UTF-16"},
		{"/bin/other", 126, "is a program for s390x, and this node is "}, {"/bin/byother", 126, "the interpreter of /bin/byother can't be executed: /bin/other is a program for s390x"},
		{"/bin/glibc", 127, "needs the loader /lib64/ld-linux-x86-64.so.2"}, {"/bin/cut", 126, "is damaged"},
		{"/bin/plain", 126, "chmod +x"}, {"/bin", 126, "is a directory"}, {"/bin/dead", 127, "no such file or directory"}, {"/nope", 127, "/nope: no such file or directory"},
		{"nope", 127, "nope is in no directory of PATH (/sbin:/bin)"}, {"plain", 127, "PATH"},
	} {
		f := Of(root, c.name, "/sbin:/bin", "/bin")
		switch {
		case f == nil && c.code != 0:
			t.Errorf("%s: nothing is wrong, want %q", c.name, c.want)
		case f != nil && (f.Code != c.code || !strings.Contains(f.Text, c.want)):
			t.Errorf("%s: %d, %q; want %d, %q", c.name, f.Code, f.Text, c.code, c.want)
		}
	}
}

func nativeMachine(t *testing.T) int {
	exe, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Fatal(err)
	}
	defer exe.Close()
	machine, _, err := header(exe)
	if err != nil {
		t.Fatal(err)
	}
	return int(machine)
}

// FuzzOf: no file of an image makes it panic, or read without end.
func FuzzOf(f *testing.F) {
	f.Add([]byte("#!/x\r\n"))
	f.Add([]byte(program(amd64, "/lib/ld.so")))
	f.Add([]byte(program(arm64, "")))
	f.Add([]byte("\x7fELF\x01\x02"))
	root := f.TempDir()
	f.Fuzz(func(t *testing.T, b []byte) {
		if err := os.WriteFile(filepath.Join(root, "x"), b, 0o755); err != nil {
			t.Fatal(err)
		}
		if fault := Of(root, "/x", "", "/"); fault != nil && (fault.Text == "" || fault.Code != CannotExecute && fault.Code != NotFound) {
			t.Errorf("%+v", fault)
		}
	})
}
