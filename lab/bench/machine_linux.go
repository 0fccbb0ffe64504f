package main

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A clock reads CLOCK_MONOTONIC, which is the same for all processes of a machine. It asks
// the kernel once. From then on it uses Go's clock, which runs alike but needs no system call.
type clock struct {
	origin int64
	start  time.Time
}

func newClock() clock {
	var best clock
	narrowest := int64(1) << 62
	for range 20 {
		before := time.Now()
		var ts unix.Timespec
		_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &ts) // it exists wherever Go runs
		if width := time.Since(before).Nanoseconds(); width < narrowest {
			narrowest, best = width, clock{ts.Nano() - width/2, before}
		}
	}

	return best
}

func (c clock) now() int64 { return c.origin + time.Since(c.start).Nanoseconds() }

// until returns the time that is left until an instant of the clock.
func (c clock) until(instant int64) time.Duration { return time.Duration(instant - c.now()) }

// residentBytes returns how much memory of this process is in RAM.
func residentBytes() (int64, error) {
	statm, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0, err
	}

	fields := strings.Fields(string(statm))
	if len(fields) < 2 {
		return 0, errors.New("/proc/self/statm is short")
	}

	pages, err := strconv.ParseInt(fields[1], 10, 64)
	return pages * int64(os.Getpagesize()), err
}

// mapGuard maps a file into memory as a guard, until the process ends. All processes that map
// the same file share the guard.
func mapGuard(path string) (*guard, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	size := int(unsafe.Sizeof(guard{}))
	if err := f.Truncate(int64(size)); err != nil {
		return nil, err
	}

	memory, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, fmt.Errorf("map %s: %w", path, err)
	}

	return (*guard)(unsafe.Pointer(&memory[0])), nil
}
