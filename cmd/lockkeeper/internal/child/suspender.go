package child

import (
	"os"
	"os/signal"
	"sync"
)

// A Suspender handles Ctrl-Z for a process whose commands don't use the terminal. They don't receive the signal, so they
// would keep running unsupervised. Before the process stops, each of them therefore gets a timer process that kills it
// at its SuspendDeadline.
type Suspender struct {
	signals chan os.Signal
	handler sync.WaitGroup

	// supervised is read-locked for each command that is starting, or running without a timer. It is write-locked while
	// this process is suspended, and guards next.
	supervised sync.RWMutex
	next       suspension
}

// A suspension is one period during which this process is stopped.
type suspension struct {
	requested, ended chan struct{}
}

func newSuspension() suspension {
	return suspension{requested: make(chan struct{}), ended: make(chan struct{})}
}

// NewSuspender begins to handle Ctrl-Z. The caller must call Close after the last command has exited.
func NewSuspender() *Suspender {
	s := &Suspender{signals: make(chan os.Signal, 1), next: newSuspension()}
	notifyCtrlZ(s.signals)
	s.handler.Go(func() {
		for range s.signals {
			s.suspend()
		}
	})
	return s
}

// Close stops handling Ctrl-Z.
func (s *Suspender) Close() {
	signal.Stop(s.signals)
	close(s.signals)
	s.handler.Wait()
}

// suspend stops this process once every command has a timer, and returns when it is resumed.
func (s *Suspender) suspend() {
	close(s.next.requested)
	s.supervised.Lock()
	defer s.supervised.Unlock()

	stopSelf()
	close(s.next.ended)
	s.next = newSuspension()
}

// prevent keeps this process from being suspended until allow is called. A nil Suspender does nothing.
func (s *Suspender) prevent() {
	if s != nil {
		s.supervised.RLock()
	}
}

func (s *Suspender) allow() {
	if s != nil {
		s.supervised.RUnlock()
	}
}

// requested returns a channel that is closed on Ctrl-Z. Call it only between prevent and allow.
func (s *Suspender) requested() <-chan struct{} {
	if s == nil {
		return nil
	}

	return s.next.requested
}

// await allows the requested suspension, and prevents further ones when it has ended.
func (s *Suspender) await() {
	ended := s.next.ended
	s.allow()
	<-ended
	s.prevent()
}
