package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// asWorker makes this program, or its test, a worker.
const asWorker = "LOCKKEEPER_SOAK_WORKER"

// A fleet is the workers of a round.
type fleet struct {
	dir     string
	journal *journal   // the parent's
	common  assignment // the part of the assignment that all workers share
	lull    bool       // new processes make no calls yet
	slots   []*slot
	host    rig.Host
}

// A slot is one place for a worker. Its process may die and be replaced, its proxy stays.
type slot struct {
	index   int
	proxy   *redistest.Proxy  // to all servers
	routes  map[string]string // from the servers' addresses to those of the proxy
	started int

	// Each is held by the fault that has reserved it.
	process sync.Mutex
	network sync.Mutex

	current *process // guarded by process
}

// A process is one worker process.
type process struct {
	*rig.Child
	name string
	log  string
}

// start starts the workers.
func (f *fleet) start(workers int, servers []route) error {
	for i := range workers {
		s := &slot{index: i, proxy: redistest.NewProxy(&f.host, ""), routes: make(map[string]string)}
		for _, r := range servers {
			s.routes[r.known] = s.proxy.Add(&f.host, r.real)
		}
		f.slots = append(f.slots, s)
		if err := f.fill(s, i%4 == 0); err != nil {
			return err
		}
	}
	return nil
}

// label is how the names of all processes in a slot begin, and no others.
func (s *slot) label() string { return fmt.Sprintf("worker-%d.", s.index+1) }

// fill starts a process in a slot.
func (f *fleet) fill(s *slot, closeFirst bool) error {
	s.started++
	name := s.label() + strconv.Itoa(s.started)
	a := f.common
	a.Name, a.Routes = name, s.routes
	a.Adapter = []string{onGoRedis, onRueidis}[s.index%2]
	a.Database = filepath.Join(f.dir, databaseFile)
	a.Tickets = filepath.Join(f.dir, ticketsFile)
	a.Journal = filepath.Join(f.dir, name+journalSuffix)
	a.Seed += uint64(s.index)<<20 + uint64(s.started)
	a.CloseFirst, a.Lull = closeFirst, f.lull
	p := &process{name: name, log: filepath.Join(f.dir, name+".log")}
	log, err := os.Create(p.log)
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }() // the child has its own copy
	if p.Child, err = rig.StartChild(asWorker, log); err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}
	p.Tell(a)
	s.current = p
	return nil
}

// databaseFile is the database of a round, in its folder.
const databaseFile = "soak.db"

// kill is a fault: the process dies. The caller holds the slot's process.
func (f *fleet) kill(s *slot) {
	p, wrong := s.current, ""
	select {
	case <-p.Exited():
		wrong = fmt.Sprintf("had ended by itself: %v", p.Err())
	default:
	}
	f.journal.write(event{What: killed, Who: p.name})
	p.Kill()
	f.bury(p, wrong)
}

// endWithin bounds the end of a worker, including Client.Close.
const endWithin = closeWithin + joinWithin + 10*time.Second

// end asks a process to end, and waits for that. If it does not end, it has to print its stacks.
func (f *fleet) end(s *slot) {
	p := s.current
	f.journal.write(event{What: told, Who: p.name})
	p.End()
	wrong := ""
	select {
	case <-p.Exited():
	case <-time.After(endWithin):
		wrong = fmt.Sprintf("did not end within %s, its stacks are in %s", endWithin, p.log)
		p.Quit()
		select {
		case <-p.Exited():
		case <-time.After(time.Second):
			p.Kill()
		}
	}
	if p.Err() != nil && wrong == "" {
		wrong = fmt.Sprintf("ended with %v", p.Err())
	}
	f.bury(p, wrong)
}

// clientPanic is a panic in a goroutine of rueidis 1.0.79, which seldom ends a process when its
// connection breaks. For the locks it is a death like any other.
const clientPanic = "panic: protocol bug, message handled out of order"

// bury writes down that a process has ended, and the errors in its log. A race or a panic counts
// even if the process was killed afterwards.
func (f *fleet) bury(p *process, wrong string) {
	text, err := os.ReadFile(p.log)
	if err != nil {
		wrong = err.Error()
	}
	if bytes.Contains(text, []byte(clientPanic)) {
		f.journal.write(event{What: killed, Who: p.name})
		f.journal.write(event{What: gone, Who: p.name})
		return
	}
	for _, sign := range []string{"DATA RACE", "panic:", "fatal error:"} {
		if _, after, found := strings.Cut(string(text), sign); found {
			wrong = strings.TrimSpace(fmt.Sprintf("%s\n%s has a %s%.2000s", wrong, p.log, sign, after))
			break
		}
	}
	f.journal.write(event{What: gone, Who: p.name, Text: wrong})
}

// heal resumes stopped processes, and repairs broken connections.
func (f *fleet) heal() {
	for _, s := range f.slots {
		s.proxy.Delay(0)
		s.proxy.Heal()
		s.current.Resume()
	}
}

// tell sends all workers the same message. No fault may be in progress.
func (f *fleet) tell(line string) {
	f.lull = line == lullLine
	for _, s := range f.slots {
		s.current.Tell(line)
	}
}

// destroy kills all processes, whatever their state.
func (f *fleet) destroy() {
	for _, s := range f.slots {
		if s.current != nil {
			s.current.Kill()
		}
	}
	f.host.End()
}
