package rig

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// An Alarm lets one goroutine sleep for a precise time. The timers of Go can be a millisecond late, because its poller
// waits in whole milliseconds. A timer of the kernel wakes the poller at once, and needs no CPU meanwhile.
type Alarm struct {
	fd   int
	file *os.File
}

// NewAlarm returns an alarm, which must be closed.
func NewAlarm() (*Alarm, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("timerfd_create", err)
	}

	return &Alarm{fd, os.NewFile(uintptr(fd), "alarm")}, nil
}

// SleepUntil returns when the time has come.
func (a *Alarm) SleepUntil(due time.Time) error {
	left := time.Until(due)
	if left <= 0 {
		return nil
	}

	if err := unix.TimerfdSettime(a.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(left.Nanoseconds())}, nil); err != nil {
		return os.NewSyscallError("timerfd_settime", err)
	}

	var expirations [8]byte
	_, err := a.file.Read(expirations[:])
	return err
}

// Close frees the timer.
func (a *Alarm) Close() { _ = a.file.Close() }
