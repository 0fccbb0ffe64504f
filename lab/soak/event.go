package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// A what is the kind of an event.
type what string

// Events of a worker. In brackets: the fields beside At, Call and Name.
const (
	starts     what = "starts"   // [Text: adapter]
	asks       what = "asks"     // a call begins [Text: acquire, try, do, all or election; in a scene also Slots]
	failed     what = "failed"   // the call ended without a lease [Text: kind, N: ns since its context ended, Error: code of a refusal]
	stale      what = "stale"    // the call returned a lease that was over already [Fence]
	held       what = "held"     // the call returned a lease that was valid at At [Fence, Owner, Slots, Slot, Until, N: when Until was read]
	renewed    what = "renewed"  // the lease's deadline has moved [Until]
	wrote      what = "wrote"    // a commit was reported [Value, Text: its entry in the log]
	fenced     what = "fenced"   // the database refused a write
	dbBusy     what = "busy"     // another process kept the database busy for too long
	ended      what = "ended"    // the lease was over; At is after the worker saw that [Text: kind, Error]
	free       what = "free"     // the lease was valid at At, and is released next
	released   what = "released" // the release has ended at At [Text: kind, Kind: do if Do released it]
	step       what = "step"     // the worker began work at At, since the lease was valid [Fence, Owner]
	asked      what = "asked"    // a script is sent at At [Text: script, Request, Owner, Next]
	answered   what = "answered" // the script's answer arrived at At [Text: outcome, Request, see recorder]
	heard      what = "heard"    // the worker heard that the lock was handed to an owner [Fence, Owner, Value: server time]
	closing    what = "closing"  // Client.Close is called next
	closed     what = "closed"   // Client.Close has returned [N: ns it took]
	stall      what = "stall"    // something took long from At on, and the lock is not the cause [Text: what, N: ns]
	unexpected what = "odd"      // something that must never happen [Text]
	leak       what = "leak"     // goroutines were left [Text: their stacks]
	bye        what = "bye"      // the worker ends

	passed    what = "passed"    // the lease was passed on [Text: ticket, Until: its end, Slots]
	adopts    what = "adopts"    // the call asks for the lock of a ticket [Text: ticket]
	execs     what = "execs"     // before Exec, and after an answer [Text: outcome]
	reentered what = "reentered" // the call goes on with an inner lease

	tallied what = "tallied" // the calls of a load generator in the moment from At on [Text: adapter, Tally]

	notPassed    what = "can't pass its lease on" // Pass has failed, from At to Until [Detail]
	notReentered what = "can't reenter its lock"  // a reentrant call under a valid lease has failed, from At to Until [Detail]
	slotOfAll    what = "slot of All"             // what the lease of All reports, noted with its semaphore [Slot]

	extended what = "extended" // Extend ran from At to N [Value: its argument in ns, Until: the new deadline, Text: kind, if the lease was over afterward]
)

// Events of the parent. Who is the worker that the event is about.
const (
	fault  what = "fault"  // from At to Until [Kind, Text: how, and of whom]
	tried  what = "tried"  // a fault without an answer of the server: it may have happened, also later
	quiet  what = "quiet"  // there was no fault from At to Until
	killed what = "killed" // Who gets SIGKILL next
	told   what = "told"   // Who is asked to end next
	gone   what = "gone"   // Who has ended [Text: what is wrong with that, or ""]
	keys   what = "keys"   // keys that were left on the server [Text: keys, N: ns until then]
	back   what = "back"   // the server's wall clock goes back [N: ns]
	ran    what = "ran"    // the server has run the Exec of a call [N: position]

	lostWrite what = "lost"     // a failover from At to Until has lost writes to a lock [Text: one of them]
	replaced  what = "replaced" // from At to Until a primary did not know that another had taken its place

	sceneBegins what = "scene" // [Scene]
)

// An event is one line of a journal. Times are CLOCK_MONOTONIC in nanoseconds.
type event struct {
	At    int64  `json:"at"`
	What  what   `json:"what"`
	Who   string `json:"who,omitempty"` // the process; in its own journal the file's name says it
	Call  int64  `json:"call,omitempty"`
	Name  string `json:"name,omitempty"` // of the lock
	Fence uint64 `json:"fence,omitempty"`
	Owner string `json:"owner,omitempty"`
	Slots int    `json:"slots,omitempty"` // as in lockSpec
	Slot  int    `json:"slot,omitempty"`
	Until int64  `json:"until,omitempty"`
	Value int64  `json:"value,omitempty"`
	N     int64  `json:"n,omitempty"`
	Text  string `json:"text,omitempty"`
	Error string `json:"error,omitempty"`
	Kind  string `json:"kind,omitempty"` // of a fault; or the outcome of the part of a release that waits again

	Tally *rig.Tally `json:"tally,omitempty"`

	// Fields of scenes.
	Scene  *scene `json:"scene,omitempty"`
	Detail string `json:"detail,omitempty"` // the text of a call's error

	// Fields of requests.
	Request int64  `json:"request,omitempty"` // one number for each lock in the request
	Next    string `json:"next,omitempty"`    // the owner for whom a release waits again
	Holder  string `json:"holder,omitempty"`  // the owner that has the lock, with Fence; Value is the server's time
}

// A journal is a file of events. Each event is written at once, so that it survives if the
// process is killed right afterwards.
type journal struct {
	mu   sync.Mutex
	file *os.File
}

func openJournal(path string) (*journal, error) { return appendTo(path, os.O_EXCL) }

func appendTo(path string, flags int) (*journal, error) {
	f, err := os.OpenFile(path, flags|os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return nil, err
	}

	return &journal{file: f}, nil
}

// write adds an event, with the current time unless the event has one. A worker that can't write
// its history is useless, so it ends.
func (j *journal) write(e event) {
	if e.At == 0 {
		e.At = monotonic()
	}

	line, err := json.Marshal(e)
	if err == nil {
		j.mu.Lock()
		_, err = j.file.Write(append(line, '\n'))
		j.mu.Unlock()
	}

	if err != nil {
		panic(fmt.Sprintf("soak: the journal can't be written: %v", err))
	}
}

func (j *journal) close() error { return j.file.Close() }

// readJournal returns the events of a file. The last line of a process that was killed
// may be half a line.
func readJournal(path string) ([]event, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()

	who := strings.TrimSuffix(filepath.Base(path), journalSuffix)
	var events []event
	for r := bufio.NewReader(f); ; {
		line, err := r.ReadBytes('\n')
		if errors.Is(err, io.EOF) {
			return events, nil // also after half a line
		}

		if err != nil {
			return nil, err
		}

		var e event
		d := json.NewDecoder(bytes.NewReader(line))
		d.DisallowUnknownFields()
		if err := d.Decode(&e); err != nil {
			return nil, fmt.Errorf("%s: %w: %q", path, err, line)
		}

		if e.Who == "" {
			e.Who = who
		}

		events = append(events, e)
	}
}

const journalSuffix = ".jsonl"

// words describes an event for people. Times count from zero.
func (e event) words(zero int64) string {
	at := func(t int64) string { return fmt.Sprintf("%.4f s", time.Duration(t-zero).Seconds()) }
	who := e.Who
	if e.Call > 0 {
		who = fmt.Sprintf("%s call %d", who, e.Call)
	}

	if e.Scene != nil {
		e.Text = e.Scene.title()
	}

	text := map[what]string{
		starts:     "starts, on " + e.Text,
		asks:       fmt.Sprintf("requests %s (%s)", e.Name, e.Text),
		failed:     fmt.Sprintf("fails to acquire %s: %s", e.Name, e.Text),
		stale:      fmt.Sprintf("acquires %s, fence %d, but the lease has already ended", e.Name, e.Fence),
		held:       fmt.Sprintf("holds %s, fence %d, slot %d of %d, until %s", e.Name, e.Fence, e.Slot, e.Slots, at(e.Until)),
		renewed:    fmt.Sprintf("renews %s until %s", e.Name, at(e.Until)),
		wrote:      fmt.Sprintf("sets counter %s to %d", e.Name, e.Value),
		fenced:     fmt.Sprintf("is fenced off from %s", e.Name),
		dbBusy:     "finds the database busy",
		ended:      fmt.Sprintf("loses %s: %s (%s)", e.Name, e.Text, e.Error),
		free:       "releases " + e.Name,
		released:   strings.TrimSpace(fmt.Sprintf("has released %s %s", e.Name, e.Text)),
		step:       "starts work under " + e.Name,
		asked:      strings.TrimSpace(fmt.Sprintf("request %d: %s %s for %s %s", e.Request, e.Text, e.Name, e.Owner, e.Next)),
		answered:   strings.TrimSpace(fmt.Sprintf("request %d: %s, fence %d %s", e.Request, e.Text, e.Fence, e.Holder)),
		heard:      fmt.Sprintf("is notified that %s was handed to %s, fence %d", e.Name, e.Owner, e.Fence),
		passed:     fmt.Sprintf("has passed %s on: %s", e.Name, e.Text),
		adopts:     "adopts " + e.Text,
		execs:      fmt.Sprintf("writes under %s: %s", e.Name, e.Text),
		reentered:  "continues with an inner lease on " + e.Name,
		ran:        fmt.Sprintf("has run write %d under %s", e.N, e.Name),
		closing:    "closes its client",
		closed:     fmt.Sprintf("has closed its client, after %s", time.Duration(e.N)),
		stall:      fmt.Sprintf("gets no %s for %s", e.Text, time.Duration(e.N)),
		unexpected: e.Text,
		leak:       "leaks goroutines:\n" + e.Text,
		bye:        "ends",
		fault:      strings.TrimSpace(fmt.Sprintf("FAULT until %s: %s %s", at(e.Until), e.Kind, e.Text)),
		quiet:      "fault-free until " + at(e.Until),
		killed:     "is killed",
		told:       "is asked to exit",
		gone:       strings.TrimSpace("has exited " + e.Text),
		keys:       "keys left: " + e.Text,
		lostWrite:  fmt.Sprintf("FAILOVER until %s has lost writes to %s: %s", at(e.Until), e.Name, e.Text),
		replaced:   "REPLACED PRIMARY responds until " + at(e.Until),
		back:       fmt.Sprintf("sets the server's wall clock back by %s", time.Duration(e.N)),

		sceneBegins:  "SCENE: " + e.Text,
		notPassed:    fmt.Sprintf("can't pass %s on: %s", e.Name, e.Detail),
		notReentered: fmt.Sprintf("can't reenter %s: %s", e.Name, e.Detail),
		extended:     fmt.Sprintf("moves the expiry of %s to %s from now %s", e.Name, time.Duration(e.Value), e.Text),
		slotOfAll:    fmt.Sprintf("holds slot %d according to All", e.Slot),
	}[e.What]
	return fmt.Sprintf("%12s  %-20s %s", at(e.At), who, text)
}
