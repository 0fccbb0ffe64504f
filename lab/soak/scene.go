package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// A scene is a few seconds in which all workers use every kind of lock in one situation, with new
// clients and new names. It has one known fault at most, so the oracles can ask for more than in a
// round of random faults: progress, order and the right errors.
type scene struct {
	Number    int           `json:"number"`
	Situation situation     `json:"situation"`
	Replicas  replicaRule   `json:"replicas"`
	Pause     time.Duration `json:"pause,omitempty"` // Config.FailoverPause
	Workloads []workload    `json:"workloads"`
	// LocksMoveFirst says which keys have moved when the slot stands still: those of the locks, or all others.
	LocksMoveFirst bool `json:"locks_move_first,omitempty"`

	From  int64 `json:"from"`  // the first call
	Until int64 `json:"until"` // all waits are cancelled
}

// A situation is the load of a scene, and its fault.
type situation string

const (
	overload     situation = "overload" // far more calls arrive than the locks can serve, and most give up
	slowOverload situation = "overload on a slow link"
	queue        situation = "queue" // a few goroutines of each worker make one call after the other
	replicasHang situation = "replicas hang"
	slotMoves    situation = "slot moves"
)

// A replicaRule is the setting that makes a client wait for replicas.
type replicaRule string

const (
	noReplicas     replicaRule = "no wait for replicas"
	configReplicas replicaRule = "Config.Replicas"
	withReplicas   replicaRule = "WithReplicas"
	configSentinel replicaRule = "Config.Sentinel"
)

// A workload is the calls of all workers for one kind of lock in a scene.
type workload struct {
	Kind  lockKind   `json:"kind"`
	Locks []lockSpec `json:"locks"` // two for All, else one
	Use   leaseUse   `json:"use"`
	// MaxWait is that of WithMaxWait. Under overload, calls without one have a context with a deadline.
	MaxWait time.Duration `json:"max_wait,omitempty"`
	MaxHold time.Duration `json:"max_hold,omitempty"`
	Expiry  time.Duration `json:"expiry,omitempty"`
	Varied  bool          `json:"varied,omitempty"` // each call draws its own TTL and label
}

type lockKind string

const (
	mutexKind     lockKind = "mutex"
	semaphoreKind lockKind = "semaphore"
	readersKind   lockKind = "readers"
	allKind       lockKind = "All"
	electionKind  lockKind = "election"
)

var lockKinds = []lockKind{mutexKind, semaphoreKind, readersKind, allKind, electionKind}

// A leaseUse is what a holder does with its lease, beside its work.
type leaseUse string

const (
	plainUse     leaseUse = "plain"
	reentrantUse leaseUse = "Reentrant"
	ticketUse    leaseUse = "Pass and Adopt"
)

// The times of a scene.
const (
	sceneLasts   = 4500 * time.Millisecond
	sceneDrain   = time.Second // for the last holders
	faultAfter   = time.Second
	hangLasts    = 1500 * time.Millisecond
	moveLasts    = 2 * sceneTTL
	linkDelay    = 25 * time.Millisecond // each way
	sceneTTL     = 1500 * time.Millisecond
	sceneWork    = 300 * time.Millisecond
	sceneMaxWait = time.Second
	sceneMaxHold = 2 * sceneWork
	sceneExpiry  = 2 * sceneWork
	ticketTTL    = 5 * time.Second // outlasts a hang
	scenePause   = ticketTTL       // no TTL may be longer
)

const (
	sceneWorkers = 3
	sceneSlots   = 3 // the n of the semaphores: All has one for each worker
)

// drawScenes returns each situation with each rule for replicas that a topology allows.
func drawScenes(topology string, seed uint64) (scenes []*scene) {
	rng := rand.New(rand.NewPCG(seed, 0))
	for _, in := range []situation{overload, slowOverload, queue, replicasHang, slotMoves} {
		var row []*scene
		pauses := rng.IntN(2) == 0
		for _, rule := range []replicaRule{noReplicas, configReplicas, withReplicas, configSentinel} {
			if rule == configSentinel && topology != onSentinel || in == slotMoves && topology != onCluster ||
				in == replicasHang && rule == noReplicas {
				continue
			}

			s := &scene{Number: len(scenes) + len(row) + 1, Situation: in, Replicas: rule, LocksMoveFirst: len(row)%2 == 0}
			if pauses {
				s.Pause = scenePause
			}

			row, pauses = append(row, s), !pauses
		}

		for _, kind := range lockKinds {
			dealWorkloads(rng, row, kind)
		}

		scenes = append(scenes, row...)
	}

	return scenes
}

// dealWorkloads adds a kind of lock to the scenes of one situation. It deals the settings like
// cards, so that the kind meets each of them within three scenes.
func dealWorkloads(rng *rand.Rand, row []*scene, kind lockKind) {
	uses := shuffled(rng, plainUse, reentrantUse, ticketUse)
	holdLimits := shuffled(rng, workload{MaxHold: sceneMaxHold}, workload{Expiry: sceneExpiry})
	holdLimits[0].MaxWait = sceneMaxWait
	limits := shuffled(rng, workload{MaxWait: sceneMaxWait}, holdLimits[0], holdLimits[1])
	varied := shuffled(rng, true, false)
	for i, s := range row {
		load := limits[i%len(limits)]
		load.Kind, load.Use, load.Varied, load.Locks = kind, uses[i%len(uses)], varied[i%len(varied)], s.drawLocks(rng, kind)
		switch s.Situation {
		case replicasHang:
			load.Use = ticketUse
		case slotMoves:
			load.MaxHold, load.Expiry = 0, 0 // the leases have to outlast the move
		}

		s.Workloads = append(s.Workloads, load)
	}
}

func shuffled[T any](rng *rand.Rand, cards ...T) []T {
	rng.Shuffle(len(cards), func(i, j int) { cards[i], cards[j] = cards[j], cards[i] })
	return cards
}

// drawLocks returns the locks of a kind. All takes a semaphore and then a mutex, which may be in
// another slot of a cluster.
func (s *scene) drawLocks(rng *rand.Rand, kind lockKind) []lockSpec {
	tags := s.hashTags()
	lock := lockSpec{Name: tags[0] + string(kind), TTL: sceneTTL}
	switch kind {
	case semaphoreKind:
		lock.Slots = sceneSlots
	case readersKind:
		lock.Slots = lockkeeper.MaxSlots
	case allKind:
		return []lockSpec{
			{Name: tags[0] + "All-1", TTL: sceneTTL, Slots: sceneSlots},
			{Name: tags[rng.IntN(len(tags))] + "All-2", TTL: sceneTTL},
		}
	}

	return []lockSpec{lock}
}

// hashTags returns how the names of the scene begin, in their order. The slot of the first one moves.
func (s *scene) hashTags() []string {
	return []string{fmt.Sprintf("{scene-%da}", s.Number), fmt.Sprintf("{scene-%db}", s.Number)}
}

func (s *scene) isOverloaded() bool { return s.Situation == overload || s.Situation == slowOverload }

// faultAt returns when the fault of the scene begins, if it has one.
func (s *scene) faultAt() int64 { return s.From + int64(faultAfter) }

// title is what the flag -only matches.
func (s *scene) title() string { return fmt.Sprintf("%s, %s", s.Situation, s.Replicas) }

// describe names a workload with all its settings.
func (s *scene) describe(load *workload) string {
	var text strings.Builder
	text.WriteString(fmt.Sprintf("scene %d (%s): %s, %s", s.Number, s.title(), load.Kind, load.Use))
	for _, setting := range []struct {
		name  string
		isSet bool
	}{
		{"WithMaxWait", load.MaxWait > 0}, {"WithMaxHold", load.MaxHold > 0}, {"WithExpiry", load.Expiry > 0},
		{"several TTLs and labels", load.Varied}, {"FailoverPause", s.Pause > 0},
	} {
		if setting.isSet {
			text.WriteString(", " + setting.name)
		}
	}

	return text.String()
}

// lastLock returns the lock that a call gets last.
func (load *workload) lastLock() lockSpec { return load.Locks[len(load.Locks)-1] }
