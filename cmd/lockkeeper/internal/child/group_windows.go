package child

import (
	"errors"
	"os"
	"os/exec"
	"os/user"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// A group is a started command with everything that it starts: a job, as Windows calls it.
// It ends when its last handle is closed, and so with this process.
type group struct {
	id     uint32
	job    windows.Handle
	exited chan int // gets the exit code of the command

	// Nothing comes from these here.
	halted <-chan syscall.Signal
	keys   <-chan os.Signal
}

// credentialOf is nothing here: only the user of this process can run commands.
func credentialOf(u *user.User) (none struct{}, err error) {
	if u != nil {
		err = errors.New("running a command as another user is not supported on Windows")
	}
	return none, err
}

// start starts a command in a console group and a job of its own. All groups share the console.
func start(cmd *exec.Cmd, _ struct{}, _ string, _, _ bool) (*group, error) {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return nil, os.NewSyscallError("CreateJobObject", err)
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_NEW_PROCESS_GROUP}
	if err := startIn(job, cmd); err != nil {
		_ = windows.CloseHandle(job) // with what has started in it
		return nil, err
	}
	g := &group{id: uint32(cmd.Process.Pid), job: job, exited: make(chan int, 1)}
	go func() { // ends with the command, which attend waits for
		state, err := cmd.Process.Wait()
		if err != nil {
			g.exited <- CodeCannotRun
			return
		}
		g.exited <- state.ExitCode()
	}()
	return g, nil
}

// startIn starts a command and puts it into a job. What the command itself starts before it
// is there stays outside; there is no time for much.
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
	var assigned error
	err = cmd.Process.WithHandle(func(process uintptr) {
		assigned = windows.AssignProcessToJobObject(job, windows.Handle(process))
	})
	if err == nil {
		err = os.NewSyscallError("AssignProcessToJobObject", assigned)
	}
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
	return err
}

func isBareScript(error) bool { return false }

// reap does nothing: Windows keeps nothing of a process that has ended.
func reap() {}

// isInteractive is of no consequence here.
func (c *Command) isInteractive() bool { return false }

// Interrupt does nothing: shells do not look for that here.
func Interrupt() {}

// signal passes on an interrupt, as Ctrl-Break: Ctrl-C does not reach another group, and
// Windows has no other signals.
func (g *group) signal(sig os.Signal) {
	switch sig {
	case os.Interrupt, syscall.SIGTERM:
		g.terminate()
	case os.Kill:
		g.kill()
	}
}

// terminate sends Ctrl-Break, which a program without a console does not get: it has the
// grace for nothing, and is killed.
func (g *group) terminate() { _ = windows.GenerateConsoleCtrlEvent(windows.CTRL_BREAK_EVENT, g.id) }

func (g *group) kill() { _ = windows.TerminateJobObject(g.job, 1) }

// gone reports whether nothing is left in the job.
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

func (g *group) stopped(syscall.Signal, func() bool) {}

// release does nothing: a job ends with this process.
func (g *group) release() {}

func (g *group) names() []string { return nil }

func (g *group) close(int) { _ = windows.CloseHandle(g.job) }
