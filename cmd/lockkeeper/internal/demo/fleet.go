package demo

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

// A fleet manages the worker processes.
type fleet struct {
	processes []*process
	events    chan report // the events of all workers; stop closes it
	readers   sync.WaitGroup
}

// A report is an event with its worker and its time.
type report struct {
	worker *process
	at     time.Time
	event
}

// A process is one worker.
type process struct {
	name  string
	cmd   *exec.Cmd
	stdin io.WriteCloser
	log   string
}

// startFleet starts the workers. Their logs go to files in dir.
func startFleet(app *cli.App, workers int, dir string, a assignment) (*fleet, error) {
	f := &fleet{events: make(chan report, 1000)}
	for i := range workers {
		a.Name = fmt.Sprintf("worker-%d", i+1)
		p, err := f.start(app, dir, a)
		if err != nil {
			f.abort()
			return nil, fmt.Errorf("demo: start %s: %w", a.Name, err)
		}

		f.processes = append(f.processes, p)
	}

	return f, nil
}

func (f *fleet) start(app *cli.App, dir string, a assignment) (*process, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}

	p := &process{name: a.Name, log: filepath.Join(dir, a.Name+".log")}
	logFile, err := os.Create(p.log)
	if err != nil {
		return nil, err
	}
	defer func() { _ = logFile.Close() }() // the child has its own descriptor

	p.cmd = exec.Command(program, workerName)
	p.cmd.Env, p.cmd.Stderr = app.Environment(), logFile
	dieWithParent(p.cmd)
	if p.stdin, err = p.cmd.StdinPipe(); err != nil {
		return nil, err
	}

	stdout, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	if err := p.cmd.Start(); err != nil {
		return nil, err
	}

	f.readers.Go(func() { f.read(p, stdout) })
	return p, json.NewEncoder(p.stdin).Encode(a)
}

func (f *fleet) read(p *process, stdout io.Reader) {
	lines := bufio.NewScanner(stdout)
	for lines.Scan() {
		r := report{worker: p, at: time.Now()}
		if json.Unmarshal(lines.Bytes(), &r.event) == nil {
			f.events <- r
		}
	}
}

func (f *fleet) names() []string {
	var names []string
	for _, p := range f.processes {
		names = append(names, p.name)
	}

	return names
}

// send sends a command to the worker.
func (p *process) send(command string) error {
	_, err := io.WriteString(p.stdin, command+"\n")
	return err
}

func (p *process) kill() error { return p.cmd.Process.Kill() }

// stop closes the workers' standard input, which makes them release the lock and exit. It waits for them, and kills
// them if ctx is canceled.
func (f *fleet) stop(ctx context.Context) error {
	for _, p := range f.processes {
		// A suspended worker can't exit, and a worker ignores cancellation after cmdFreeze.
		_ = resume(p.cmd.Process)
		_ = p.send(cmdCancelFreeze)
		_ = p.stdin.Close()
	}

	kill := context.AfterFunc(ctx, f.killAll)
	defer kill()

	var errs []error
	f.readers.Wait() // first, because Cmd.Wait closes the pipes
	close(f.events)
	for _, p := range f.processes {
		if err := p.cmd.Wait(); err != nil && p.cmd.ProcessState != nil && p.cmd.ProcessState.Exited() {
			errs = append(errs, fmt.Errorf("%s: %w (log: %s)", p.name, err, p.log))
		}
	}

	return errors.Join(errs...)
}

func (f *fleet) killAll() {
	for _, p := range f.processes {
		_ = p.kill()
	}
}

// abort kills the workers, and drops their events.
func (f *fleet) abort() {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	go func() { // runs until stop closes the channel
		for range f.events {
		}
	}()
	_ = f.stop(ctx)
}
