// Package clockstep steps the wall clock of one running process, and leaves the machine's clock alone.
//
// Time namespaces don't cover the wall clock, and Go programs load no library that could be replaced. They call
// clock_gettime in the vDSO, of which each process can have a private copy. [Set] changes that function in the process,
// as a debugger sets a breakpoint. Monotonic clocks go on, as in a real step. The kernel's timestamps, such as those of
// files, and the programs that the process starts keep the true time.
package clockstep

import (
	"bytes"
	"debug/elf"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"
)

// ErrUnsupported says that this machine can't step a process's clock.
var ErrUnsupported = errors.New("this machine can't step the clock of one process")

const jumpBytes = 5

// Set puts a process's wall clock ahead of the machine's by whole seconds, or behind if offset is negative. 0 sets it
// right again. The process pauses meanwhile, and continues even if it was stopped before.
func Set(pid int, offset time.Duration) error {
	if runtime.GOARCH != "amd64" {
		return fmt.Errorf("%w: it needs amd64", ErrUnsupported)
	}
	seconds := int64(offset / time.Second)
	if seconds != int64(int32(seconds)) {
		return fmt.Errorf("the offset %s is too large: use at most 68 years", offset)
	}
	memory, err := os.OpenFile(fmt.Sprintf("/proc/%d/mem", pid), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer memory.Close()
	code := replacement(int32(seconds))
	entry, spare, err := locate(pid, memory, len(code))
	if err != nil {
		return fmt.Errorf("process %d: %w", pid, err)
	}
	defer func() { _ = syscall.Kill(pid, syscall.SIGCONT) }()
	if err := stopOutside(pid, entry+1, entry+jumpBytes); err != nil {
		return fmt.Errorf("stop process %d: %w", pid, err)
	}
	jump := binary.LittleEndian.AppendUint32([]byte{0xe9}, uint32(spare-entry-jumpBytes))
	if _, err = memory.WriteAt(code, spare); err == nil {
		_, err = memory.WriteAt(jump, entry)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUnsupported, err)
	}
	return nil
}

// replacement returns a clock_gettime that asks the kernel, and adds seconds to CLOCK_REALTIME.
func replacement(seconds int32) []byte {
	return slices.Concat(
		[]byte{0xb8, 228, 0, 0, 0}, // mov eax, SYS_clock_gettime
		[]byte{0x0f, 0x05},         // syscall
		[]byte{0x85, 0xff},         // test edi, edi
		[]byte{0x75, 7},            // jnz to the ret
		binary.LittleEndian.AppendUint32([]byte{0x48, 0x81, 0x06}, uint32(seconds)), // add qword [rsi], seconds
		[]byte{0xc3}) // ret
}

// locate returns the addresses of clock_gettime, and of some unused bytes at the end of the vDSO's last page.
func locate(pid int, memory *os.File, size int) (entry, spare int64, _ error) {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return 0, 0, err
	}
	var start, end int64
	for line := range strings.Lines(string(maps)) {
		if strings.HasSuffix(line, "[vdso]\n") {
			_, _ = fmt.Sscanf(line, "%x-%x", &start, &end) // an empty image is refused below
		}
	}
	image := make([]byte, end-start)
	if _, err := memory.ReadAt(image, start); err != nil {
		return 0, 0, err
	}
	vdso, err := elf.NewFile(bytes.NewReader(image))
	if err != nil {
		return 0, 0, fmt.Errorf("%w: read the vDSO: %w", ErrUnsupported, err)
	}
	symbols, _ := vdso.DynamicSymbols()
	i := slices.IndexFunc(symbols, func(s elf.Symbol) bool { return s.Name == "__vdso_clock_gettime" })
	used := slices.ContainsFunc(vdso.Progs, func(p *elf.Prog) bool { return p.Off+p.Filesz > uint64(len(image)-size) })
	var header elf.Header64
	_, _ = binary.Decode(image, binary.LittleEndian, &header) // NewFile has read it
	if i < 0 || used || int(header.Shoff)+int(header.Shnum)*int(header.Shentsize) > len(image)-size {
		return 0, 0, fmt.Errorf("%w: the vDSO has no clock_gettime, or no room", ErrUnsupported)
	}
	return start + int64(symbols[i].Value), end - int64(size), nil
}

// stopOutside stops a process at a moment when none of its threads is about to run the code between two addresses.
func stopOutside(pid int, from, to int64) error {
	for limit := time.Now().Add(time.Minute); time.Now().Before(limit); time.Sleep(time.Millisecond) {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			return err
		}
		switch counters, stopped := programCounters(pid); {
		case !stopped:
		case slices.ContainsFunc(counters, func(pc int64) bool { return from <= pc && pc < to }):
			_ = syscall.Kill(pid, syscall.SIGCONT)
		default:
			return nil
		}
	}
	return errors.New("its threads haven't stopped after a minute")
}

// programCounters returns where the threads of a process are, if all have stopped (proc_pid_syscall(5)).
func programCounters(pid int) (counters []int64, stopped bool) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid))
	for _, thread := range threads {
		stat, _ := os.ReadFile(thread + "/stat")
		call, _ := os.ReadFile(thread + "/syscall")
		var pc int64
		_, err := fmt.Sscan(string(call[bytes.LastIndexByte(call, ' ')+1:]), &pc)
		if err != nil || !bytes.Contains(stat, []byte(") T ")) {
			return nil, false
		}
		counters = append(counters, pc)
	}
	return counters, len(counters) > 0
}
