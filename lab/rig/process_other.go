//go:build !linux

package rig

import (
	"os"
	"time"
)

// Supported reports whether the programs in lab can run on this system. They read /proc,
// and their children must die with them.
const Supported = false

func stop(*os.Process)   {}
func resume(*os.Process) {}
func quit(*os.Process)   {}

func cpuOf(int) time.Duration              { return 0 }
func CPUOfChild(string, int) time.Duration { return 0 }

// OwnCPU returns 0.
func OwnCPU() time.Duration { return 0 }

// PeakMemory returns 0.
func PeakMemory() int64 { return 0 }

// Busy returns 0.
func Busy() time.Duration { return 0 }

// CPUOfEndedChildren returns 0.
func CPUOfEndedChildren() time.Duration { return 0 }

// Kernel returns "unknown".
func Kernel() string { return "unknown" }

// CPUModel returns "unknown".
func CPUModel() string { return "unknown" }

// IsStopped returns false.
func IsStopped(int) bool { return false }

// An Alarm sleeps as precisely as the timers of Go do.
type Alarm struct{}

// NewAlarm returns an alarm.
func NewAlarm() (*Alarm, error) { return new(Alarm), nil }

// SleepUntil returns when the time has come.
func (*Alarm) SleepUntil(due time.Time) error {
	time.Sleep(time.Until(due))
	return nil
}

// Close does nothing.
func (*Alarm) Close() {}
