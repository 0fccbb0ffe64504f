package child

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// A group is a job object that contains a command and its descendants. Windows terminates it when its last handle
// is closed, so it can't outlive this process.
type group struct {
	id     uint32
	job    windows.Handle
	exited chan int // receives the command's exit code

	// These channels are always nil on Windows.
	halted <-chan syscall.Signal
	keys   <-chan os.Signal
}

// startGroup starts cmd in a new console process group and job object. All groups share the console.
func (c *Command) startGroup(cmd *exec.Cmd) (*group, error) {
	if c.User != nil {
		return nil, errors.New("running a command as another user is not supported on Windows")
	}

	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return nil, os.NewSyscallError("CreateJobObject", err)
	}

	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
	if err := startIn(job, cmd); err != nil {
		_ = windows.CloseHandle(job) // also kills any process in the job
		return nil, err
	}

	g := &group{id: uint32(cmd.Process.Pid), job: job, exited: make(chan int, 1)}
	go func() { // returns when the command exits, which supervise waits for
		state, err := cmd.Process.Wait()
		if err != nil {
			g.exited <- CodeCannotRun
			return
		}
		g.exited <- state.ExitCode()
	}()
	return g, nil
}

// startIn starts a command and assigns it to a job. Processes that it spawns in the short window before the
// assignment escape the job.
func startIn(job windows.Handle, cmd *exec.Cmd) error {
	limits := windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION{
		BasicLimitInformation: windows.JOBOBJECT_BASIC_LIMIT_INFORMATION{LimitFlags: windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE},
	}

	_, err := windows.SetInformationJobObject(job, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err != nil {
		return os.NewSyscallError("SetInformationJobObject", err)
	}

	if err := cmd.Start(); err != nil {
		return err
	}

	if err := assign(job, cmd.Process); err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return err
	}

	return nil
}

// assign adds a process to a job.
func assign(job windows.Handle, p *os.Process) error {
	var assignErr error
	err := p.WithHandle(func(handle uintptr) { assignErr = windows.AssignProcessToJobObject(job, windows.Handle(handle)) })
	if err != nil {
		return err
	}

	return os.NewSyscallError("AssignProcessToJobObject", assignErr)
}

// reap does nothing, because Windows has no zombie processes.
func reap() {}

func threadAdoptsOrphans() bool { return false }

// Interrupt does nothing, because Windows shells don't check whether a process died of a signal.
func Interrupt() {}

// signal forwards an interrupt as Ctrl-Break, because Ctrl-C can't be sent to another group and Windows has no
// other signals.
func (g *group) signal(sig os.Signal) {
	switch sig {
	case os.Interrupt, syscall.SIGTERM:
		g.terminate()
	case os.Kill:
		g.kill()
	}
}

// terminate sends Ctrl-Break. A program without a console doesn't receive it, and is killed after the grace period.
func (g *group) terminate() { _ = windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, g.id) }

func (g *group) kill() { _ = windows.TerminateJobObject(g.job, 1) }

// gone reports whether the job has no active processes.
func (g *group) gone() bool {
	var info struct { // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
		userTime, kernelTime, periodUserTime, periodKernelTime int64
		pageFaults, total, active, terminated                  uint32
	}

	err := windows.QueryInformationJobObject(g.job, windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&info)), uint32(unsafe.Sizeof(info)), nil)
	return err != nil || info.active == 0
}

// includeDetached and noteSessions do nothing: no process leaves a job.
func (g *group) includeDetached() {}
func (g *group) noteSessions()    {}

// handleStop and handleCtrlZ are never called, because Windows has no job control.
func (*supervisor) handleStop(context.Context, syscall.Signal) {}
func (*supervisor) handleCtrlZ(context.Context)                {}

// notifyCtrlZ does nothing for the same reason, so stopSelf and killLater are never called either.
func notifyCtrlZ(chan<- os.Signal)                 {}
func stopSelf()                                    {}
func (*group) killLater(time.Time) (cancel func()) { return func() {} }

// release does nothing, because a job can't outlive this process.
func (g *group) release() {}

func (g *group) names() []string { return nil }

func (g *group) close(int) { _ = windows.CloseHandle(g.job) }
