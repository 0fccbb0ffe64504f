package child

import (
	"context"
	"errors"
	"io"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"
)

// backgroundPoll is how often a Background checks whether a command's background processes have exited.
const backgroundPoll = time.Second

// A Background lets processes outlive the command that started them, as cron does. It keeps copying their output,
// and reaps them.
type Background struct {
	closing  chan struct{}
	watchers sync.WaitGroup
	tasks    sync.WaitGroup // counts the groups that still have processes
	left     atomic.Int64   // commands whose tasks were still running at Close
}

// NewBackground returns a Background, which must be closed.
func NewBackground() *Background { return &Background{closing: make(chan struct{})} }

// watch takes over the group and the output of a command that has exited. It calls ended when both are finished.
func (b *Background) watch(g *group, isGone bool, output *pipes, ended func()) {
	b.tasks.Add(1)
	b.watchers.Go(func() {
		defer ended()

		if !isGone && !b.await(g.gone) {
			b.left.Add(1)
		}

		b.tasks.Done()
		b.await(output.haveEnded) // a daemon in its own session may keep the pipes open forever
		g.close(0)
		select {
		case <-output.ended:
		case <-time.After(lingerTimeout): // long enough to copy the last lines of a task that has just exited
			output.abandon()
		}
	})
}

// await reaps processes until isDone returns true or Close stops waiting. It returns the last result of isDone.
func (b *Background) await(isDone func() bool) bool {
	for !isDone() {
		select {
		case <-time.After(backgroundPoll):
			reap()
		case <-b.closing:
			return isDone()
		}
	}

	return true
}

// Close waits until all tasks have exited or ctx is canceled, and returns how many commands still have tasks. It does
// not wait for daemons that have started their own session. Remaining processes keep running, and their further output
// is dropped. No command may run after Close.
func (b *Background) Close(ctx context.Context) (left int) {
	stopWaiting := sync.OnceFunc(func() { close(b.closing) })
	defer context.AfterFunc(ctx, stopWaiting)()

	b.tasks.Wait()
	stopWaiting()
	b.watchers.Wait()
	return int(b.left.Load())
}

// pipes copy a command's output for as long as any process keeps them open. Package exec closes its own pipes soon
// after the command exits, so a background process that wrote to them later would die of SIGPIPE.
type pipes struct {
	stdout, stderr *os.File // the command's write ends
	readers        []*os.File
	copies         sync.WaitGroup
	ended          chan struct{} // closed when all copying has finished
}

// openPipes returns pipes to two writers, which may be nil. The caller must call closeWriters.
func openPipes(stdout, stderr io.Writer) (*pipes, error) {
	p := &pipes{ended: make(chan struct{})}
	var errOut, errErr error
	p.stdout, errOut = p.open(stdout)
	p.stderr, errErr = p.open(stderr)

	go func() { // haveEnded or abandon waits for this goroutine
		p.copies.Wait()
		close(p.ended)
	}()

	if err := errors.Join(errOut, errErr); err != nil {
		p.closeWriters()
		<-p.ended
		return nil, err
	}

	return p, nil
}

func (p *pipes) open(to io.Writer) (*os.File, error) {
	r, w, err := os.Pipe()
	if err != nil {
		return nil, err
	}

	if to == nil {
		to = io.Discard
	}

	p.readers = append(p.readers, r)
	p.copies.Go(func() {
		if _, err := io.Copy(to, r); !errors.Is(err, os.ErrDeadlineExceeded) { // otherwise abandon owns the pipe
			_ = r.Close()
		}
	})
	return w, nil
}

// closeWriters closes this process's copies of the command's ends.
func (p *pipes) closeWriters() {
	_, _ = p.stdout.Close(), p.stderr.Close() // one that could not be opened is nil
}

func (p *pipes) haveEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// abandon stops copying. Each pipe that is still open is handed to a cat process, which outlives this one, so that
// background processes can keep writing.
func (p *pipes) abandon() {
	for _, r := range p.readers {
		if errors.Is(r.SetReadDeadline(time.Now()), os.ErrNoDeadline) { // as on Windows; it also fails for one that is closed
			_ = r.Close()
		}
	}

	<-p.ended
	for _, r := range p.readers {
		if _, err := r.Stat(); err != nil {
			continue
		}

		drain := exec.Command("cat")
		drain.Stdin, drain.Dir, drain.Env = r, "/", []string{}
		if drain.Start() == nil {
			_ = drain.Process.Release()
		}

		_ = r.Close()
	}
}
