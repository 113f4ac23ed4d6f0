package lease

import (
	"fmt"
	"os"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Go's timers stand still while the machine is suspended. These are the kernel's, on CLOCK_BOOTTIME.

func at(uptime time.Duration) *unix.ItimerSpec {
	return &unix.ItimerSpec{Value: unix.NsecToTimespec(uptime.Nanoseconds())}
}

// alarm wakes a goroutine: timerfd_create(2).
type alarm struct {
	fd   int
	file *os.File
}

func newAlarm() (alarm, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_BOOTTIME, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return alarm{}, fmt.Errorf("create a timer: %w", err)
	}
	return alarm{fd, os.NewFile(uintptr(fd), "alarm")}, nil
}

func (a alarm) set(uptime time.Duration) error {
	return unix.TimerfdSettime(a.fd, unix.TFD_TIMER_ABSTIME, at(uptime), nil)
}

// wait returns when the time has come, or with an error when the file is closed.
func (a alarm) wait() error {
	_, err := a.file.Read(make([]byte, 8))
	return err
}

// deadman has the kernel kill this process, also if that is stopped or hangs: timer_create(2).
type deadman int32

// sigevent is the kernel's struct of that name, which has 64 bytes.
type sigevent struct {
	value  uintptr
	signal int32
	notify int32 // 0: SIGEV_SIGNAL
	_      [56 - unsafe.Sizeof(uintptr(0))]byte
}

func newDeadman() (d deadman, _ error) {
	event := sigevent{signal: int32(unix.SIGKILL)}
	_, _, errno := unix.Syscall(unix.SYS_TIMER_CREATE, unix.CLOCK_BOOTTIME,
		uintptr(unsafe.Pointer(&event)), uintptr(unsafe.Pointer(&d)))
	if errno != 0 {
		return 0, fmt.Errorf("create a timer: %w", errno)
	}
	return d, nil
}

// set sets the time. 0 stops the timer.
func (d deadman) set(uptime time.Duration) error {
	_, _, errno := unix.Syscall6(unix.SYS_TIMER_SETTIME, uintptr(d), unix.TIMER_ABSTIME,
		uintptr(unsafe.Pointer(at(uptime))), 0, 0, 0)
	if errno != 0 {
		return errno
	}
	return nil
}
