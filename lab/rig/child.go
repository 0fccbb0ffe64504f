package rig

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A Child is a second process of this program, as a worker. It reads JSON values from its
// standard input and writes others to its standard output, one on each line.
type Child struct {
	Heard <-chan json.RawMessage // the child's values; closed when its output ends

	cmd    *exec.Cmd
	in     io.WriteCloser
	mu     sync.Mutex // guards writes to in
	exited chan struct{}
	err    error // of the process; set before exited is closed
}

// StartChild starts this program as a worker. The environment variable tells the process
// that it is one. Its standard error goes to log.
func StartChild(variable string, log *os.File, env ...string) (*Child, error) {
	return StartProgram("", variable, log, env...)
}

// StartProgram is like StartChild, but runs another build of this program unless path is empty.
func StartProgram(path, variable string, log *os.File, env ...string) (*Child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}

	heard := make(chan json.RawMessage, 1024)
	c := &Child{Heard: heard, cmd: exec.Command(cmp.Or(path, self)), exited: make(chan struct{})}
	// Under the race detector, a process otherwise sleeps for a second before it exits.
	c.cmd.Env = append(append(os.Environ(), variable+"=1", "GORACE=atexit_sleep_ms=0"), env...)
	c.cmd.Stderr = log
	redistest.DieWithParent(c.cmd)
	if c.in, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}

	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	if err := c.cmd.Start(); err != nil {
		return nil, err
	}

	go func() { // Wait and Kill wait for it
		defer close(c.exited)

		lines := bufio.NewScanner(out)
		lines.Buffer(nil, 1<<20)
		for lines.Scan() {
			heard <- json.RawMessage(append([]byte(nil), lines.Bytes()...))
		}

		close(heard)
		c.err = c.cmd.Wait()
	}()
	return c, nil
}

// Tell writes a value to the child. It returns no error: if the child has ended, Heard is
// closed.
func (c *Child) Tell(v any) {
	c.mu.Lock()
	defer c.mu.Unlock()

	line, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("rig: %v", err)) // the caller's types are fixed
	}

	_, _ = c.in.Write(append(line, '\n'))
}

// Hear decodes the next value from the child.
func (c *Child) Hear(v any) error {
	line, more := <-c.Heard
	if !more {
		return fmt.Errorf("the worker with process ID %d has ended", c.cmd.Process.Pid)
	}

	return json.Unmarshal(line, v)
}

// PID returns the process ID.
func (c *Child) PID() int { return c.cmd.Process.Pid }

// Stop suspends the process until Resume.
func (c *Child) Stop() { stop(c.cmd.Process) }

// Resume continues a process after Stop.
func (c *Child) Resume() { resume(c.cmd.Process) }

// End closes the child's input, which tells the child to end.
func (c *Child) End() { _ = c.in.Close() }

// Exited returns a channel that is closed when the process has ended.
func (c *Child) Exited() <-chan struct{} { return c.exited }

// AwaitExit reports whether the process has ended within a time.
func (c *Child) AwaitExit(within time.Duration) bool {
	select {
	case <-c.exited:
		return true
	case <-time.After(within):
		return false
	}
}

// Err returns the error of the ended process, or nil. Call it only after Exited is closed.
func (c *Child) Err() error { return c.err }

// Quit makes the process print its goroutines' stacks and exit.
func (c *Child) Quit() { quit(c.cmd.Process) }

// Kill ends the process as a crash does, and waits for its end. Unread values of Heard
// may be lost.
func (c *Child) Kill() {
	_ = c.cmd.Process.Kill() // it may have ended by itself
	for {
		select {
		case <-c.exited:
			return
		case <-c.Heard: // a full channel would block the goroutine that waits for the process
		}
	}
}

// ReadLines calls f for each line of a worker's input, until it ends.
func ReadLines(in io.Reader, f func(line []byte)) {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		f(lines.Bytes())
	}
}
