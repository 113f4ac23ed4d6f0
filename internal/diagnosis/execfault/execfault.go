// Package execfault says why the kernel refuses to execute a program, which itself says no
// more than "no such file or directory" or "exec format error" (execve(2)).
package execfault

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Exit statuses of shells, and of Docker, for a program that can't be executed and for one
// that is not found.
const (
	CannotExecute = 126
	NotFound      = 127
)

// Fault is the reason why a program can't be executed.
type Fault struct {
	Code int // CannotExecute or NotFound
	Text string
}

func (f *Fault) Error() string { return f.Text }

// maxInterpreters is how many scripts may be each other's interpreters (execve(2)).
const maxInterpreters = 5

// Of returns what is wrong with a program, as far as its files tell; nil: nothing. root is
// its root directory, dir its working directory. A name without a slash is looked up in the
// directories of searchPath, as execvp(3) does.
func Of(root, name, searchPath, dir string) *Fault {
	r, err := os.OpenFile(root, unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	defer r.Close()
	l := looker{int(r.Fd())}
	if f, _, err := l.open("/"); err != nil {
		return nil // a kernel before 5.6: files can't be looked for safely
	} else {
		f.Close()
	}
	if strings.Contains(name, "/") {
		return l.file(name, absolute(dir, name), 0)
	}
	for _, d := range strings.Split(searchPath, ":") {
		if file := absolute(dir, path.Join(d, name)); l.executable(file) {
			return l.file(file, file, 0)
		}
	}
	return &Fault{NotFound, fmt.Sprintf("%s is in no directory of PATH (%s)", name, searchPath)}
}

func absolute(dir, file string) string {
	if path.IsAbs(file) {
		return file
	}
	return path.Join("/", dir, file)
}

// looker opens files below a root directory, symbolic links included.
type looker struct{ root int }

func (l looker) open(file string) (*os.File, os.FileInfo, error) {
	// O_NONBLOCK: it may be a FIFO.
	fd, err := unix.Openat2(l.root, file, &unix.OpenHow{Flags: unix.O_RDONLY | unix.O_NONBLOCK | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS})
	if err != nil {
		return nil, nil, err
	}
	f := os.NewFile(uintptr(fd), file)
	st, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, nil, err
	}
	return f, st, nil
}

func (l looker) executable(file string) bool {
	f, st, err := l.open(file)
	if err != nil {
		return false
	}
	f.Close()
	return st.Mode().IsRegular() && st.Mode()&0o111 != 0
}

// file says what is wrong with a file; shown is its name for people.
func (l looker) file(shown, file string, depth int) *Fault {
	f, st, err := l.open(file)
	switch {
	case errors.Is(err, os.ErrNotExist), errors.Is(err, unix.ENOTDIR):
		return &Fault{NotFound, fmt.Sprintf("%s: no such file or directory", shown)}
	case err != nil:
		return nil
	}
	defer f.Close()
	switch {
	case st.IsDir():
		return &Fault{CannotExecute, fmt.Sprintf("%s is a directory", shown)}
	case !st.Mode().IsRegular():
		return &Fault{CannotExecute, fmt.Sprintf("%s is no regular file", shown)}
	case st.Mode()&0o111 == 0:
		return &Fault{CannotExecute, fmt.Sprintf("%s is not executable: set its mode, as with chmod +x", shown)}
	}
	head := make([]byte, 256) // more the kernel does not read of a first line
	n, err := io.ReadFull(f, head)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil
	}
	switch head = head[:n]; {
	case bytes.HasPrefix(head, []byte("#!")):
		return l.script(shown, head, depth)
	case bytes.HasPrefix(head, []byte(elf.ELFMAG)):
		return l.binary(shown, f)
	case n == 0:
		return &Fault{CannotExecute, fmt.Sprintf("%s is empty", shown)}
	case bytes.HasPrefix(head, []byte("\xef\xbb\xbf#!")):
		return &Fault{CannotExecute, fmt.Sprintf("%s begins with a byte order mark, not with #!: save it as UTF-8 without one", shown)}
	case bytes.HasPrefix(head, []byte("\xff\xfe")), bytes.HasPrefix(head, []byte("\xfe\xff")):
		return &Fault{CannotExecute, fmt.Sprintf("%s is saved as UTF-16: save it as UTF-8 without a byte order mark", shown)}
	}
	return &Fault{CannotExecute, fmt.Sprintf("%s is neither a program for Linux nor a script with an interpreter in its first line, like #!/bin/sh", shown)}
}

// script looks for the interpreter of a first line.
func (l looker) script(shown string, head []byte, depth int) *Fault {
	line, _, _ := bytes.Cut(head[2:], []byte("\n"))
	words := strings.FieldsFunc(string(line), func(r rune) bool { return r == ' ' || r == '\t' || r == 0 })
	if len(words) == 0 || words[0] == "\r" {
		return &Fault{CannotExecute, fmt.Sprintf("%s names no interpreter in its first line", shown)}
	}
	interpreter := words[0]
	if l.executable(interpreter) {
		if depth+1 >= maxInterpreters {
			return nil
		}
		if f := l.file(interpreter, interpreter, depth+1); f != nil {
			return &Fault{f.Code, fmt.Sprintf("the interpreter of %s can't be executed: %s", shown, f.Text)}
		}
		return nil
	}
	if clean := strings.TrimRight(interpreter, "\r"); clean != interpreter {
		return &Fault{NotFound, fmt.Sprintf("the first line of %s ends in CR LF, so its interpreter %s is not found: save the file with line ends of Unix (LF)", shown, clean)}
	}
	if f := l.file(interpreter, interpreter, depth+1); f != nil {
		return &Fault{f.Code, fmt.Sprintf("the interpreter in the first line of %s can't be executed: %s", shown, f.Text)}
	}
	return nil
}

// machines are the kinds of programs that each architecture runs.
var machines = map[string][]elf.Machine{
	"amd64": {elf.EM_X86_64, elf.EM_386}, "386": {elf.EM_386}, "arm64": {elf.EM_AARCH64, elf.EM_ARM}, "arm": {elf.EM_ARM},
	"riscv64": {elf.EM_RISCV}, "s390x": {elf.EM_S390}, "ppc64le": {elf.EM_PPC64}, "ppc64": {elf.EM_PPC64}, "loong64": {elf.EM_LOONGARCH}, "mips64le": {elf.EM_MIPS},
}

// names are images' words for architectures.
var names = map[elf.Machine]string{elf.EM_X86_64: "amd64", elf.EM_386: "386", elf.EM_AARCH64: "arm64", elf.EM_ARM: "arm", elf.EM_RISCV: "riscv64", elf.EM_S390: "s390x", elf.EM_PPC64: "ppc64le"}

// binary looks for the architecture and the loader of a program.
func (l looker) binary(shown string, r io.ReaderAt) *Fault {
	machine, loader, err := header(r)
	if err != nil {
		return &Fault{CannotExecute, fmt.Sprintf("%s is damaged: %v", shown, err)}
	}
	if runs := machines[runtime.GOARCH]; runs != nil && !slices.Contains(runs, machine) {
		name := names[machine]
		if name == "" {
			name = machine.String()
		}
		return &Fault{CannotExecute, fmt.Sprintf("%s is a program for %s, and this node is %s", shown, name, runtime.GOARCH)}
	}
	if loader != "" && !l.executable(loader) {
		return &Fault{NotFound, fmt.Sprintf("%s needs the loader %s, which is not there: the program was built for another distribution's C library", shown, loader)}
	}
	return nil
}

// header reads what the kernel does of a program's file (elf(5)): the machine, and the path
// of the loader; empty: it needs none. (debug/elf reads more, and trusts the file more.)
func header(r io.ReaderAt) (machine elf.Machine, loader string, err error) {
	at := func(off int64, v any, order binary.ByteOrder) error {
		return binary.Read(io.NewSectionReader(r, off, int64(binary.Size(v))), order, v)
	}
	var ident [elf.EI_NIDENT]byte
	if _, err := r.ReadAt(ident[:], 0); err != nil {
		return 0, "", errors.New("its header is cut off")
	}
	var order binary.ByteOrder = binary.LittleEndian
	if elf.Data(ident[elf.EI_DATA]) == elf.ELFDATA2MSB {
		order = binary.BigEndian
	}
	var h elf.Header64
	if elf.Class(ident[elf.EI_CLASS]) == elf.ELFCLASS32 {
		var h32 elf.Header32
		if err := at(0, &h32, order); err != nil {
			return 0, "", errors.New("its header is cut off")
		}
		h.Machine, h.Phoff, h.Phnum = h32.Machine, uint64(h32.Phoff), h32.Phnum
	} else if err := at(0, &h, order); err != nil {
		return 0, "", errors.New("its header is cut off")
	}
	machine = elf.Machine(h.Machine)
	for i := range int64(min(h.Phnum, 1000)) { // the kernel takes 64 kB of them
		var p elf.Prog64
		if elf.Class(ident[elf.EI_CLASS]) == elf.ELFCLASS32 {
			var p32 elf.Prog32
			err = at(int64(h.Phoff)+i*int64(binary.Size(p32)), &p32, order)
			p.Type, p.Off, p.Filesz = p32.Type, uint64(p32.Off), uint64(p32.Filesz)
		} else {
			err = at(int64(h.Phoff)+i*int64(binary.Size(p)), &p, order)
		}
		if err != nil {
			return machine, "", errors.New("its program headers are cut off")
		}
		if elf.ProgType(p.Type) != elf.PT_INTERP {
			continue
		}
		b := make([]byte, min(p.Filesz, unix.PathMax))
		if _, err := r.ReadAt(b, int64(p.Off)); err != nil {
			return machine, "", errors.New("the name of its loader is cut off")
		}
		return machine, string(bytes.TrimRight(b, "\x00")), nil
	}
	return machine, "", nil
}
