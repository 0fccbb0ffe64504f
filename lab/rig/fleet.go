package rig

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A Fleet has the worker processes of a run with faults, and the proxies through which they reach their servers.
type Fleet struct {
	Dir      string // for the logs of the workers
	Variable string // see StartChild

	tb    StandaloneTB
	slots []*Slot
}

// A Slot is the place of one worker. Its process may die and be replaced, its proxies stay.
type Slot struct {
	Index   int
	Redis   *redistest.Proxy  // to all servers of Redis
	Routes  map[string]string // from the addresses by which the worker knows the servers to those of Redis, the proxy
	Worker  *Worker           // the latest process; nil before the first
	Started int               // how many processes the slot has had

	fleet   *Fleet
	proxies []*redistest.Proxy
}

// A Worker is one process of a fleet.
type Worker struct {
	*Child
	Name string
	Log  string // the file with its standard error
}

// AddSlot adds a slot without a process.
func (f *Fleet) AddSlot() *Slot {
	s := &Slot{Index: len(f.slots), Routes: make(map[string]string), fleet: f}
	s.Redis = s.AddProxy("")
	f.slots = append(f.slots, s)
	return s
}

// AddProxy gives the slot a proxy to another server, such as a database.
func (s *Slot) AddProxy(addr string) *redistest.Proxy {
	proxy := redistest.NewProxy(&s.fleet.tb, addr)
	s.proxies = append(s.proxies, proxy)
	return proxy
}

// AddRoute lets the worker reach the Redis at addr, which it knows by the address known.
func (s *Slot) AddRoute(known, addr string) { s.Routes[known] = s.Redis.Add(&s.fleet.tb, addr) }

// Label is how the names of all processes in the slot begin, and no others.
func (s *Slot) Label() string { return fmt.Sprintf("worker-%d.", s.Index+1) }

// StartWorker starts the next process of the slot, which then waits for its assignment.
func (s *Slot) StartWorker() error {
	s.Started++
	name := s.Label() + strconv.Itoa(s.Started)
	log, err := os.Create(filepath.Join(s.fleet.Dir, name+".log"))
	if err != nil {
		return err
	}

	defer func() { _ = log.Close() }() // the child has its own file descriptor

	child, err := StartChild(s.fleet.Variable, log)
	if err != nil {
		return fmt.Errorf("start %s: %w", name, err)
	}

	s.Worker = &Worker{child, name, log.Name()}
	return nil
}

// Heal ends all faults of connections, and resumes all workers.
func (f *Fleet) Heal() {
	for _, s := range f.slots {
		for _, proxy := range s.proxies {
			proxy.Delay(0)
			proxy.Heal()
		}

		s.Worker.Resume()
	}
}

// Destroy kills all workers, whatever their state, and closes the proxies.
func (f *Fleet) Destroy() {
	for _, s := range f.slots {
		if s.Worker != nil {
			s.Worker.Kill()
		}
	}

	f.tb.End()
}

// DescribeCrash quotes a race, a panic or one of moreSigns from the text of the worker's log. It returns "" if there is none.
func (w *Worker) DescribeCrash(log []byte, moreSigns ...string) string {
	for _, sign := range append([]string{"DATA RACE", "panic:", "fatal error:"}, moreSigns...) {
		_, after, found := strings.Cut(string(log), sign)
		if found {
			return fmt.Sprintf("%s has a %s%.2000s", w.Log, sign, after)
		}
	}

	return ""
}
