package rig

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Supported reports whether the programs in lab can run on this system.
const Supported = true

// A signal fails only if the process has ended, so these ignore the error.
func stop(p *os.Process)   { _ = p.Signal(syscall.SIGSTOP) }
func resume(p *os.Process) { _ = p.Signal(syscall.SIGCONT) }
func quit(p *os.Process)   { _ = p.Signal(syscall.SIGQUIT) }

// tick is the unit of /proc: USER_HZ is 100 everywhere.
const tick = time.Second / 100

// stat returns the fields of /proc/PID/stat from the third on. The second is the program's
// name, in parentheses, and may contain spaces.
func stat(pid int) []string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // empty if the process has ended
	_, rest, _ := strings.Cut(string(text), ") ")
	return strings.Fields(rest)
}

// cpuOf returns the CPU time of a process and of the children that it has waited for.
func cpuOf(pid int) time.Duration {
	fields := stat(pid)
	if len(fields) < 15 {
		return 0
	}

	var ticks int64
	for _, field := range fields[11:15] { // utime stime cutime cstime
		n, _ := strconv.ParseInt(field, 10, 64)
		ticks += n
	}

	return time.Duration(ticks) * tick
}

// CPUOfChild returns the CPU time of the server on a port, with its children. The server
// must be a child of this process.
func CPUOfChild(program string, port int) (sum time.Duration) {
	parents := make(map[int]int)
	server := 0
	files, _ := filepath.Glob("/proc/[0-9]*") // fails only for a bad pattern
	for _, file := range files {
		pid, _ := strconv.Atoi(filepath.Base(file))
		fields := stat(pid)
		if len(fields) < 2 {
			continue
		}

		parents[pid], _ = strconv.Atoi(fields[1])
		if parents[pid] != os.Getpid() {
			continue
		}

		line, _ := os.ReadFile(filepath.Join(file, "cmdline"))
		if strings.Contains(string(line), program) && strings.Contains(string(line), "port="+strconv.Itoa(port)+"\x00") {
			server = pid
		}
	}

	for pid, parent := range parents {
		if pid == server || parent == server && server != 0 {
			sum += cpuOf(pid)
		}
	}

	return sum
}

// OwnCPU returns the CPU time of this process.
func OwnCPU() time.Duration { return readUsage(syscall.RUSAGE_SELF) }

// CPUOfEndedChildren returns the CPU time of the children that this process has waited for.
func CPUOfEndedChildren() time.Duration { return readUsage(syscall.RUSAGE_CHILDREN) }

func readUsage(who int) time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(who, &usage) // fails only for a bad argument
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// PeakMemory returns the highest resident memory of this process so far, in bytes.
func PeakMemory() int64 {
	text, _ := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(text)) {
		if rest, found := strings.CutPrefix(line, "VmHWM:"); found {
			kib, _ := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(rest), "kB")), 10, 64)
			return kib << 10
		}
	}

	return 0
}

// Busy returns the time that the CPUs were not idle, summed over all of them. It includes
// the time that the hypervisor gave to other machines.
func Busy() time.Duration {
	text, _ := os.ReadFile("/proc/stat")
	line, _, _ := strings.Cut(string(text), "\n")
	fields := strings.Fields(line) // cpu user nice system idle iowait irq softirq steal
	if len(fields) < 9 {
		return 0
	}

	var ticks int64
	for _, i := range []int{1, 2, 3, 6, 7, 8} {
		n, _ := strconv.ParseInt(fields[i], 10, 64)
		ticks += n
	}

	return time.Duration(ticks) * tick
}

// Kernel returns the name and version of the system.
func Kernel() string {
	var name unix.Utsname
	if unix.Uname(&name) != nil {
		return "unknown"
	}

	return unix.ByteSliceToString(name.Sysname[:]) + " " + unix.ByteSliceToString(name.Release[:])
}

// CPUModel returns the model of the first CPU.
func CPUModel() string {
	info, _ := os.ReadFile("/proc/cpuinfo")
	for line := range strings.Lines(string(info)) {
		if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == "model name" {
			return strings.TrimSpace(value)
		}
	}

	return "unknown"
}

// IsStopped reports whether SIGSTOP has reached a process.
func IsStopped(pid int) bool {
	fields := stat(pid)
	return len(fields) > 0 && fields[0] == "T"
}
