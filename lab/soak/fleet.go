package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// asWorker makes this program, or its test, a worker.
const asWorker = "LOCKKEEPER_SOAK_WORKER"

// A fleet is the workers of a round.
type fleet struct {
	rig.Fleet
	journal    *journal   // the parent's
	common     assignment // the part of the assignment that all workers share
	lull       bool       // new processes make no calls yet
	slots      []*slot
	generators []*slot // no fault kills or stops them
}

// A slot is the place of one worker, with the locks of the faults that use it.
type slot struct {
	*rig.Slot
	adapter     string
	isGenerator bool

	// Each is held by the fault that has reserved it.
	process sync.Mutex // guards Worker
	network sync.Mutex
}

// start starts the workers.
func (f *fleet) start(workers int, servers []route) error {
	for i := range workers {
		s := f.addSlot(servers)
		f.slots = append(f.slots, s)
		if err := f.fill(s, i%4 == 0); err != nil {
			return err
		}
	}

	return nil
}

// startGenerators starts a load generator on each adapter.
func (f *fleet) startGenerators(servers []route) error {
	for _, adapter := range generatorAdapters(f.common.Topology) {
		s := f.addSlot(servers)
		s.adapter, s.isGenerator = adapter, true
		f.generators = append(f.generators, s)
		s.Redis.Delay(generatorRoundTrip / 2)
		if err := f.fill(s, false); err != nil {
			return err
		}
	}

	return nil
}

func (f *fleet) addSlot(servers []route) *slot {
	s := &slot{Slot: f.AddSlot()}
	s.adapter = []string{onGoRedis, onRueidis}[s.Index%2]
	for _, r := range servers {
		s.AddRoute(r.known, r.real)
	}

	return s
}

// heal ends all faults of connections, and resumes all workers.
func (f *fleet) heal() {
	f.Heal()
	for _, s := range f.generators {
		s.Redis.Delay(generatorRoundTrip / 2)
	}
}

// fill starts a process in a slot.
func (f *fleet) fill(s *slot, closeFirst bool) error {
	if err := s.StartWorker(); err != nil {
		return err
	}

	name := s.Worker.Name
	a := f.common
	a.Name, a.Routes = name, s.Routes
	a.Adapter, a.Generator = s.adapter, s.isGenerator
	a.Database = filepath.Join(f.Dir, databaseFile)
	a.Tickets = filepath.Join(f.Dir, ticketsFile)
	a.Journal = filepath.Join(f.Dir, name+journalSuffix)
	a.Seed += uint64(s.Index)<<20 + uint64(s.Started)
	a.CloseFirst, a.Lull = closeFirst, f.lull
	s.Worker.Tell(a)
	return nil
}

// databaseFile is the database of a round, in its folder.
const databaseFile = "soak.db"

// kill is a fault: the process dies. The caller holds the slot's process.
func (f *fleet) kill(s *slot) {
	p, wrong := s.Worker, ""
	select {
	case <-p.Exited():
		wrong = fmt.Sprintf("exited unexpectedly: %v", p.Err())
	default:
	}

	f.journal.write(event{What: killed, Who: p.Name})
	p.Kill()
	f.recordExit(p, wrong)
}

// endWithin bounds the end of a worker, including Client.Close.
const endWithin = closeWithin + joinWithin + 10*time.Second

// end asks a process to end, and waits for that. If it does not end, it has to print its stacks.
func (f *fleet) end(s *slot) {
	p := s.Worker
	f.journal.write(event{What: told, Who: p.Name})
	p.End()
	wrong := ""
	if !p.AwaitExit(endWithin) {
		wrong = fmt.Sprintf("did not exit within %s; its stack traces are in %s", endWithin, p.Log)
		p.Quit()
		if !p.AwaitExit(time.Second) {
			p.Kill()
		}
	}

	if p.Err() != nil && wrong == "" {
		wrong = fmt.Sprintf("failed with %v", p.Err())
	}

	f.recordExit(p, wrong)
}

// clientPanic is a panic in a goroutine of rueidis 1.0.79, which seldom ends a process when its
// connection breaks. For the locks it is a death like any other.
const clientPanic = "panic: protocol bug, message handled out of order"

// recordExit journals a process's exit and the errors in its log. A race or a panic counts
// even if the process was killed afterwards.
func (f *fleet) recordExit(p *rig.Worker, wrong string) {
	text, err := os.ReadFile(p.Log)
	if err != nil {
		wrong = err.Error()
	}

	if bytes.Contains(text, []byte(clientPanic)) {
		f.journal.write(event{What: killed, Who: p.Name})
		f.journal.write(event{What: gone, Who: p.Name})
		return
	}

	if crash := p.DescribeCrash(text); crash != "" {
		wrong = strings.TrimSpace(wrong + "\n" + crash)
	}

	f.journal.write(event{What: gone, Who: p.Name, Text: wrong})
}

// tell sends all workers the same message. No fault may be in progress.
func (f *fleet) tell(line string) {
	f.lull = line == lullLine
	for _, s := range f.slots {
		s.Worker.Tell(line)
	}
}
