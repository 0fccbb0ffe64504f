package clock

import (
	"syscall"
	"time"
	"unsafe"
)

// sinceBoot returns the time since the machine started. It includes suspensions, during which Go's
// monotonic clock stands still.
func sinceBoot() (time.Duration, bool) {
	const clockBoottime = 7
	var ts syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockBoottime, uintptr(unsafe.Pointer(&ts)), 0)
	return time.Duration(ts.Nano()), errno == 0
}
