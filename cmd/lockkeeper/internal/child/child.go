package child

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"os/user"
	"runtime"
	"syscall"
	"time"
)

// Exit codes as in a shell, for a command that could not run, or that Ctrl-C has ended.
const (
	CodeCannotRun   = 126
	CodeNotFound    = 127
	CodeInterrupted = 128 + 2
)

// A Command is a program to run, and the rules for its end.
type Command struct {
	Args []string // the program, which is looked for in PATH, and its arguments
	Env  []string // lines NAME=VALUE; nil is the environment of this process
	Dir  string   // "" is the folder of this process

	// User is the user that runs the command, for which this process must be root. nil is the user of
	// this process.
	User *user.User

	// An *os.File is passed on as it is, anything else is copied. nil is the null device.
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Mark is a text in Env that is in no other environment, such as a token. On Linux it identifies
	// processes that have left the group, and whose parents have ended. It may be empty.
	Mark string

	// Grace is the time between telling the group to end and killing it.
	Grace time.Duration

	// Latest, if it is not nil, is called when ctx has ended, and returns the deadline for the death of
	// the group. The deadline can come before the end of the grace, or have passed, as when the machine
	// was suspended.
	Latest func() time.Time

	// Interrupted, if it is not nil, is called when ctx is canceled before the group has exited. A later cancellation,
	// while Run only waits for output, interrupts nothing.
	Interrupted func()

	// Leftover, if it is not nil, is called when the command has ended and processes that it left behind
	// must end too. It gets their names, where the system provides them.
	Leftover func(names []string)

	// Background, if it is not nil, copies the output of processes that outlive the command, such as those that setsid has
	// started. They may write to Stdout and Stderr after Run has returned. OutputEnded, if it is not nil, is called after
	// their last write. With KeepsTasks, it also takes over the other processes that the command leaves behind when it
	// ends by itself, so they are not told to end.
	Background  *Background
	KeepsTasks  bool
	OutputEnded func()

	// Throttle, if it is not nil, is shared by commands that may start in a burst.
	Throttle *Throttle

	// Signals are passed on to the group. It may be nil.
	Signals <-chan os.Signal

	// Terminal gives the command the controlling terminal of this process, if it has one, and
	// does for Ctrl-Z what a shell does. Only one command at a time can have it.
	Terminal bool
}

// outputMost is how long Run waits for output after the whole group has ended: a process that has left
// the group may keep it open for ever.
const outputMost = 3 * time.Second

// lingerMost is how long processes that a command leaves behind may take to end by themselves, as tee
// does after writing the last lines.
const lingerMost = 500 * time.Millisecond

// reapEvery is how often Run looks for adopted processes that have ended.
const reapEvery = 10 * time.Second

// Run runs the command and waits until it and all processes that it has started have ended. When ctx
// ends, Run tells them to end (SIGTERM), and kills them after the grace. It does the same with processes
// that the command has left behind, soon after its end, unless it KeepsTasks. A command that stops
// itself, or ignores SIGTERM, does not block Run.
//
// It returns the exit code as a shell does: 128 and the signal's number for a command that a
// signal has ended. There is an error only if the command was not run: with code 127 if there
// is no such program, and 126 otherwise.
func (c *Command) Run(ctx context.Context) (code int, err error) {
	if len(c.Args) == 0 || c.Args[0] == "" {
		return CodeNotFound, errors.New("no command")
	}

	releaseSlot, err := c.Throttle.acquire(ctx)
	if err != nil {
		return CodeCannotRun, err
	}

	// Linux kills the child when the thread ends that has started it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	if c.Background != nil {
		return c.runWithBackground(ctx, releaseSlot)
	}

	cmd, g, err := c.start()
	releaseSlot()
	if err != nil {
		return c.notRun(err)
	}

	a := attendant{Command: c, group: g}
	code = a.attend(ctx)
	_ = cmd.Wait() // for the output; the process has been waited for
	g.close(code)
	reap()
	return code, nil
}

// runWithBackground is Run for a command with a Background. It releases the slot in the Throttle.
func (c *Command) runWithBackground(ctx context.Context, releaseSlot func()) (code int, err error) {
	output, err := openPipes(c.Stdout, c.Stderr)
	if err != nil {
		releaseSlot()
		return CodeCannotRun, err
	}

	piped := *c
	piped.Stdout, piped.Stderr = output.stdout, output.stderr
	cmd, g, err := piped.start()
	output.closeWriters()
	releaseSlot()
	if err != nil {
		<-output.ended
		return c.notRun(err)
	}

	a := attendant{Command: c, group: g}
	code = a.attend(ctx)
	g.release()
	_ = cmd.Wait() // for the input; the process has been waited for
	if !a.leftTasks {
		select {
		case <-output.ended:
		case <-time.After(outputMost):
		}
	}

	reap()
	c.Background.watch(g, !a.leftTasks, output, func() {
		if c.OutputEnded != nil {
			c.OutputEnded()
		}
	})
	return code, nil
}

// start starts the command, and gives a script without a first line that names its
// interpreter to the shell, as everything does that starts programs by execvp.
func (c *Command) start() (*exec.Cmd, *group, error) {
	cmd := c.prepare(c.Args)
	credential, err := credentialOf(c.User)
	if err != nil {
		return nil, nil, err
	}

	g, err := start(cmd, credential, c.Mark, c.isInteractive(), c.Terminal)
	if err != nil && isBareScript(err) {
		cmd = c.prepare(append([]string{"/bin/sh", cmd.Path}, c.Args[1:]...))
		g, err = start(cmd, credential, c.Mark, c.isInteractive(), c.Terminal)
	}

	return cmd, g, err
}

func (c *Command) prepare(args []string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Dir = c.Env, c.Dir
	cmd.Stdin, cmd.Stdout, cmd.Stderr = c.Stdin, c.Stdout, c.Stderr
	cmd.WaitDelay = outputMost
	return cmd
}

// notRun returns the exit code and the reason if the command could not be started.
func (c *Command) notRun(err error) (code int, _ error) {
	if c.Dir != "" {
		if _, derr := os.Stat(c.Dir); derr != nil {
			return CodeCannotRun, fmt.Errorf("working directory for %s: %w", c.Args[0], derr)
		}
	}

	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return CodeNotFound, err
	}

	if errors.Is(err, fs.ErrPermission) {
		if info, serr := os.Stat(c.Args[0]); serr == nil && info.Mode().IsRegular() && info.Mode()&0o111 == 0 {
			return CodeCannotRun, fmt.Errorf("%w: make it executable with: chmod +x %s", err, c.Args[0])
		}
	}

	return CodeCannotRun, err
}

// An attendant sees a started command through to the end of its group.
type attendant struct {
	*Command
	group  *group
	ending bool      // the group was told to end
	killAt time.Time // then it is killed
	kill   <-chan time.Time
	killed bool

	fatalCode int // the exit code of the command if the last SIGHUP or SIGQUIT ends it; 0 before these

	leftTasks bool // the command has ended, and the rest of its group is for the Background
}

// attend returns the exit code when the whole group has ended, or its rest is left to the Background.
func (a *attendant) attend(ctx context.Context) (code int) {
	done := ctx.Done()
	exited := a.group.exited
	var look, linger <-chan time.Time
	pause := time.Millisecond
	orphans := time.NewTicker(reapEvery)
	defer orphans.Stop()

	for {
		select {
		case <-orphans.C:
			reap()
			continue
		case code = <-exited:
			exited = nil
			a.noteExit(code)
			linger = time.After(lingerMost)
		case <-look:
			pause = min(2*pause, 50*time.Millisecond)
		case <-linger:
			if a.group.gone() || !a.endLeftovers() {
				return code
			}

			continue
		case sig := <-a.Signals:
			a.passOn(sig)
			continue
		case sig := <-a.group.keys:
			a.group.signal(sig)
			continue
		case sig := <-a.group.halted:
			if !a.ending { // else it is killed when the grace is over
				a.group.stopped(sig, func() bool { return ctx.Err() != nil })
			}

			continue
		case <-a.kill:
			a.killed = true
			a.group.kill()
			continue
		case <-done:
			done = nil
			a.interrupt()
			continue
		}

		if a.group.gone() {
			return code
		}

		if a.killed {
			a.group.kill() // what was being started then
		}

		look = time.After(pause)
	}
}

// interrupt terminates the group and its detached processes.
func (a *attendant) interrupt() {
	a.group.includeDetached()
	a.end(a.deadline())
	if a.Interrupted != nil {
		a.Interrupted()
	}
}

// passOn sends a signal to the group. One that tells the command to end also reaches its descendants in other
// sessions. SIGHUP and SIGQUIT may ask for a reload or a dump instead, so they count only if the command dies of them.
func (a *attendant) passOn(sig os.Signal) {
	switch sig {
	case syscall.SIGINT, syscall.SIGTERM, syscall.SIGKILL:
		a.group.includeDetached()
	case syscall.SIGHUP, syscall.SIGQUIT:
		a.group.noteSessions()
		a.fatalCode = 128 + int(sig.(syscall.Signal))
	}

	a.killed = a.killed || sig == os.Kill
	a.group.signal(sig)
}

// noteExit takes a command that has died of a signal from passOn as told to end.
func (a *attendant) noteExit(code int) {
	if code != 0 && code == a.fatalCode {
		a.group.includeDetached()
	}
}

// endLeftovers tells the processes that the command has left behind to end. It returns false if they are for
// the Background instead.
func (a *attendant) endLeftovers() bool {
	if a.leftTasks = a.Background != nil && a.KeepsTasks && !a.ending; a.leftTasks {
		return false
	}

	if a.Leftover != nil && !a.ending {
		a.Leftover(a.group.names())
	}

	a.end(time.Now().Add(a.Grace))
	return true
}

// deadline returns the time by which the group must be dead if it has to end now.
func (a *attendant) deadline() time.Time {
	at := time.Now().Add(a.Grace)
	if a.Latest == nil {
		return at
	}

	if latest := a.Latest(); latest.Before(at) {
		return latest
	}

	return at
}

// end tells the group to end, once, and sets the time at which it is killed, if that is earlier than
// before.
func (a *attendant) end(at time.Time) {
	if !a.ending {
		a.ending = true
		a.group.terminate()
	} else if !at.Before(a.killAt) {
		return
	}

	a.killAt, a.kill = at, time.After(time.Until(at))
}
