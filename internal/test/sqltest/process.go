package sqltest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// start starts the process and waits until it accepts connections.
func (s *Server) start(ctx context.Context) error {
	out, err := os.OpenFile(s.logFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("sqltest: %w", err)
	}

	defer func() { _ = out.Close() }() // the child has its own descriptor

	if s.logged, err = out.Seek(0, io.SeekEnd); err != nil {
		return fmt.Errorf("sqltest: %w", err)
	}

	cmd := s.engine.command(s)
	cmd.Args = append(cmd.Args, s.args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.folder.path, out, out
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("sqltest: %w", err)
	}

	s.process, s.exited = cmd.Process, make(chan struct{})
	s.folder.watch(s.process.Pid)
	go func(exited chan struct{}) {
		_ = cmd.Wait() // either it was signaled, or its log has the cause
		close(exited)
	}(s.exited)
	return s.waitReady(ctx)
}

// waitReady waits until the server accepts connections. It also checks the log, in case another process is listening on
// the port.
func (s *Server) waitReady(ctx context.Context) error {
	for {
		if strings.Contains(s.tail(), s.engine.readyMessage()) && s.accepts() {
			return nil
		}

		select {
		case <-s.exited:
			s.process = nil
			s.folder.watch(0)
			return fmt.Errorf("sqltest: %s ended before it was ready:\n%s", s.kind, s.tail())
		case <-ctx.Done():
			s.Kill()
			return fmt.Errorf("sqltest: %s was not ready: %w\n%s", s.kind, ctx.Err(), s.tail())
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func (s *Server) accepts() bool {
	conn, err := net.DialTimeout("tcp", s.Addr(), time.Second)
	if err != nil {
		return false
	}

	_ = conn.Close() // nothing was sent
	return true
}

// tail returns the last lines that the current process has logged.
func (s *Server) tail() string {
	b, err := os.ReadFile(s.logFile())
	if err != nil {
		return err.Error()
	}

	b = b[min(s.logged, int64(len(b))):]
	if lines := bytes.SplitAfter(b, []byte("\n")); len(lines) > 100 {
		b = bytes.Join(lines[len(lines)-100:], nil)
	}

	return string(b)
}

// Kill simulates a crash: it kills all of the server's processes and waits for them to exit. It does nothing if the
// server isn't running, and panics if the server is shared.
func (s *Server) Kill() {
	if s.shared {
		panic(ErrShared)
	}

	if s.process == nil {
		return
	}

	// Stop the parent first, so that it can't fork after its children are listed.
	_ = s.process.Signal(syscall.SIGSTOP) // it may have exited already
	pids, _ := children(s.process.Pid)
	_ = s.process.Kill()
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL)
	}

	s.waitExit(pids)
}

// Quit shuts the server down immediately, but lets it clean up. Use it when the data is no longer needed. It does
// nothing if the server isn't running.
func (s *Server) Quit() {
	if s.shared {
		panic(ErrShared)
	}

	if s.process == nil {
		return
	}

	pids, _ := children(s.process.Pid)
	if s.engine.quitSignal() != "QUIT" {
		s.Kill()
		return
	}

	_ = s.process.Signal(syscall.SIGQUIT) // it may have exited already
	_ = s.Continue()                      // a stopped process doesn't handle signals
	select {
	case <-s.exited:
		s.waitExit(pids)
	case <-time.After(serverTimeout):
		s.Kill()
	}
}

// waitExit waits for the server and its children to exit, so that a new process can use the data directory.
func (s *Server) waitExit(pids []int) {
	<-s.exited
	s.process = nil
	s.folder.watch(0)
	for deadline := time.Now().Add(serverTimeout); time.Now().Before(deadline); {
		if !slices.ContainsFunc(pids, alive) {
			return
		}

		time.Sleep(time.Millisecond)
	}
}

// Restart kills the server if it is running, then starts it with the same port and data. Committed rows survive.
func (s *Server) Restart() error {
	if s.shared {
		return ErrShared
	}

	s.Kill()
	ctx, cancel := context.WithTimeout(context.Background(), serverTimeout)
	defer cancel()

	return s.start(ctx)
}

// Pause suspends all of the server's processes and waits until they have stopped. Connections stay open and the kernel
// accepts new ones, but the server is unresponsive until Continue.
func (s *Server) Pause() error {
	if err := s.running(); err != nil {
		return err
	}

	// Stop the parent first, so that it can't fork more children.
	if err := stop(s.process.Pid); err != nil {
		return err
	}

	pids, err := children(s.process.Pid)
	if err != nil {
		return err
	}

	for _, pid := range pids {
		if err := stop(pid); err != nil && !errors.Is(err, syscall.ESRCH) {
			return err
		}
	}

	return nil
}

// Continue resumes a paused server, which then handles the requests sent during the pause.
func (s *Server) Continue() error {
	if err := s.running(); err != nil {
		return err
	}

	pids, err := children(s.process.Pid)
	if err != nil {
		return err
	}

	for _, pid := range append(pids, s.process.Pid) {
		if err := syscall.Kill(pid, syscall.SIGCONT); err != nil && !errors.Is(err, syscall.ESRCH) {
			return fmt.Errorf("sqltest: continue: %w", err)
		}
	}

	return nil
}

func (s *Server) running() error {
	switch {
	case s.shared:
		return ErrShared
	case s.process == nil:
		return errors.New("sqltest: the server is not running")
	}

	return nil
}

// stop sends SIGSTOP and waits for it to take effect, since signals are asynchronous.
func stop(pid int) error {
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		return fmt.Errorf("sqltest: stop: %w", err)
	}

	for deadline := time.Now().Add(serverTimeout); time.Now().Before(deadline); {
		if s := state(pid); s == "T" || !strings.Contains("RSD", s) {
			return nil
		}

		time.Sleep(time.Millisecond)
	}

	return fmt.Errorf("sqltest: process %d does not stop", pid)
}

// alive reports whether a process exists and isn't a zombie.
func alive(pid int) bool { return syscall.Kill(pid, 0) == nil && state(pid) != "Z" }

// state returns a process's state code from ps, or "" if the process doesn't exist.
func state(pid int) string {
	fields := ps("-o", "stat=", "-p", strconv.Itoa(pid))
	if len(fields) == 0 {
		return ""
	}

	return fields[0][:1]
}

// children returns the PIDs of a process's direct children.
func children(parent int) ([]int, error) {
	fields := ps("-A", "-o", "pid=,ppid=")
	if len(fields) == 0 {
		return nil, errors.New("sqltest: ps shows no processes")
	}

	var pids []int
	for pair := range slices.Chunk(fields, 2) {
		if len(pair) == 2 && pair[1] == strconv.Itoa(parent) {
			if pid, err := strconv.Atoi(pair[0]); err == nil {
				pids = append(pids, pid)
			}
		}
	}

	return pids, nil
}

// ps returns the words in the output of ps.
func ps(args ...string) []string {
	out, _ := exec.Command("ps", args...).Output() // fails when there is no such process
	return strings.Fields(string(out))
}
