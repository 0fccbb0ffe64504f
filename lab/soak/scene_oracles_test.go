package main

import (
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// inScene begins a story of one scene from 1 s to 5.5 s, with one workload on the lock "a".
func inScene(in situation, load workload, slots int) *story {
	load.Locks = []lockSpec{{Name: "a", TTL: sceneTTL, Slots: slots}}
	s := &story{round: round{Scenes: true}}
	s.events = []event{{At: ms(1000), What: sceneBegins, Scene: &scene{Situation: in, Workloads: []workload{load}, From: ms(1000), Until: ms(5500)}}}
	if in == replicasHang || in == slotMoves {
		return s.parent(1000, quiet, parentName, 2000, "").parentFault(2000, 5000, string(in))
	}
	return s.parent(1000, quiet, parentName, 5500, "")
}

// served adds a call that asks at one time and gets the lock at another. Its hold has no end yet.
func (s *story) served(who string, call int64, how string, asked, granted int64) *story {
	return s.says(asked, who, call, event{What: asks, Text: how}).
		says(granted, who, call, event{What: held, Fence: uint64(granted), Owner: ownerName(who, call), Until: ms(granted + 1)})
}

// works adds a call that has the lock between two times.
func (s *story) works(who string, call int64, how string, asked, granted, freed int64) *story {
	return s.served(who, call, how, asked, granted).says(freed, who, call, event{What: free})
}

func (s *story) givesUp(who string, call int64, how string, from, to int64, reason kind) *story {
	return s.says(from, who, call, event{What: asks, Text: how}).says(to, who, call, event{What: failed, Text: string(reason)})
}

// adoptFails adds a call of Adopt that fails at a time.
func (s *story) adoptFails(call, at int64, reason kind) *story {
	return s.givesUp("w2", call, byTry, at-100, at, reason).says(at-100, "w2", call, event{What: adopts, Text: "ticket"})
}

// expectVerdicts checks that an oracle alone objects to the wrong story, and none to the others.
func expectVerdicts(t *testing.T, oracle string, wrong *story, right ...*story) {
	t.Helper()
	if found := wrong.history().judge(); len(found) != 1 || found[0].oracle != oracle {
		t.Errorf("got %v, want one violation of %q", found, oracle)
	}
	for i, s := range right {
		if found := s.history().judge(); len(found) > 0 {
			t.Errorf("story %d is right, but got %v", i, found)
		}
	}
}

// stalls adds a time in which a worker got no processor.
func (s *story) stalls(from, to int64) *story {
	return s.says(from, "w3", 0, event{What: stall, N: ms(to - from)})
}

func TestIdleSlots(t *testing.T) {
	busyUntil := func(in situation, kind lockKind, to int64) *story {
		return inScene(in, workload{Kind: kind}, sceneSlots).works("w1", 1, byDo, 1000, 1010, to)
	}
	expectVerdicts(t, "slots stay busy", busyUntil(slowOverload, semaphoreKind, 3500),
		busyUntil(slowOverload, semaphoreKind, 5000),
		busyUntil(overload, mutexKind, 3500),
		busyUntil(queue, semaphoreKind, 3500),
		busyUntil(slowOverload, semaphoreKind, 3500).stalls(3500, 4500))
}

func TestServedOutOfOrder(t *testing.T) {
	overtakes := func(who string, asked int64) *story {
		return inScene(queue, workload{Kind: semaphoreKind}, sceneSlots).
			works("w1", 1, byDo, 1100, 3000, 3300).works(who, 2, byDo, asked, 2000, 2300)
	}
	expectVerdicts(t, "a process is served in order", overtakes("w1", 1600),
		overtakes("w2", 1600), overtakes("w1", 1150), overtakes("w1", 1600).stalls(1100, 1700))
}

func TestStarvedAlls(t *testing.T) {
	behind := func(turns int64) *story {
		s := inScene(queue, workload{Kind: allKind}, 0).givesUp("w1", 1, byAll, 1100, 5500, kindHeld)
		for i := range turns {
			s.works("w2", i+1, byDo, 1200+400*i, 1210+400*i, 1500+400*i)
		}
		return s
	}
	expectVerdicts(t, "All gets its turn", behind(9), behind(4), behind(9).stalls(1100, 1700))
}

func TestFalseOutages(t *testing.T) {
	told := func(in situation, how string, reason kind) *story {
		return inScene(in, workload{Kind: allKind}, 0).works("w1", 1, byAll, 1000, 1010, 5000).givesUp("w2", 1, how, 1500, 2500, reason)
	}
	expectVerdicts(t, "a wait behind holders matches ErrHeld", told(overload, byAll, kindUnavailable),
		told(overload, byAll, kindHeld),
		told(overload, byElection, kindContext),
		told(replicasHang, byAll, kindUnavailable),
		told(overload, byAll, kindUnavailable).stalls(2300, 2500))
}

func TestWrongMaxHolds(t *testing.T) {
	limited := func() *story { return inScene(queue, workload{Kind: allKind, MaxHold: 600 * time.Millisecond}, 0) }
	endsAt := func(at int64) *story {
		return limited().served("w1", 1, byAll, 1500, 2000).
			says(at, "w1", 1, event{What: ended, Text: string(kindLost), Error: "held for 600ms, the longest time that WithMaxHold allows"})
	}
	const oracle = "WithMaxHold counts from the last grant"
	expectVerdicts(t, oracle, endsAt(2100), endsAt(2590), endsAt(2100).stalls(1500, 2000))
	expectVerdicts(t, oracle, limited().works("w1", 1, byAll, 1500, 2000, 2900), limited().works("w1", 1, byDo, 1500, 2000, 2900))
}

func TestWrongSlotsOfAll(t *testing.T) {
	reports := func(slot int) *story {
		return inScene(queue, workload{Kind: allKind}, 2).works("w1", 1, byAll, 1000, 1010, 1300).inSlot(1).
			says(1011, "w1", 1, event{What: slotOfAll, Slot: slot})
	}
	expectVerdicts(t, "All has the slot of its semaphore", reports(0), reports(1))
}

func TestNeedlessFailures(t *testing.T) {
	for _, failure := range []what{notPassed, notReentered} {
		fails := func(in situation) *story {
			return inScene(in, workload{Kind: mutexKind}, 0).works("w1", 1, byDo, 1800, 1810, 2100).
				says(2100, "w1", 1, event{What: failure, Until: ms(2300)})
		}
		expectVerdicts(t, "Pass and Reentrant work without faults", fails(queue), fails(replicasHang), fails(queue).stalls(2100, 2300))
	}
}

func TestDestroyedTickets(t *testing.T) {
	failedOnce := func() *story {
		return inScene(replicasHang, workload{Kind: mutexKind}, 0).works("w1", 1, byDo, 1000, 1010, 1300).
			says(1310, "w1", 1, event{What: passed, Text: "ticket", Until: ms(5000)}).adoptFails(1, 2300, kindUnavailable)
	}
	adopted := func() *story {
		return failedOnce().works("w2", 2, byTry, 3500, 3510, 3800).says(3500, "w2", 2, event{What: adopts, Text: "ticket"})
	}
	expectVerdicts(t, "a ticket lasts until it is adopted", failedOnce().adoptFails(2, 2500, kindLost),
		adopted(),
		adopted().adoptFails(3, 4000, kindLost),
		failedOnce().adoptFails(2, 5200, kindLost),
		failedOnce().adoptFails(2, 4500, kindLost).stalls(2300, 4400))
}

func TestNeedlessLosses(t *testing.T) {
	loses := func(in situation) *story {
		return inScene(in, workload{Kind: semaphoreKind}, sceneSlots).served("w1", 1, byDo, 1000, 1010).
			says(3300, "w1", 1, event{What: ended, Text: string(kindLost), Error: "no renewal was answered in time"})
	}
	expectVerdicts(t, "no lease is lost without a cause", loses(slotMoves), loses(replicasHang), loses(slotMoves).stalls(2000, 3000))
}

// Whatever the seed, a round has each kind with each setting, also under overload.
func TestDrawScenes(t *testing.T) {
	settings := map[string]func(*scene, workload) bool{
		"WithMaxWait":     func(_ *scene, load workload) bool { return load.MaxWait > 0 },
		"no WithMaxWait":  func(_ *scene, load workload) bool { return load.MaxWait == 0 },
		"WithMaxHold":     func(_ *scene, load workload) bool { return load.MaxHold > 0 },
		"TTLs and labels": func(_ *scene, load workload) bool { return load.Varied },
		"Reentrant":       func(_ *scene, load workload) bool { return load.Use == reentrantUse },
		"tickets":         func(_ *scene, load workload) bool { return load.Use == ticketUse },
		"FailoverPause":   func(s *scene, _ workload) bool { return s.Pause > 0 },
		"Config.Replicas": func(s *scene, _ workload) bool { return s.Replicas == configReplicas },
		"WithReplicas":    func(s *scene, _ workload) bool { return s.Replicas == withReplicas },
	}
	for topology, want := range map[string]int{onOneServer: 11, onSentinel: 15, onCluster: 14} {
		for seed := range uint64(20) {
			scenes := drawScenes(topology, seed)
			require.Len(t, scenes, want, topology)
			for name, isSet := range settings {
				for i, kind := range lockKinds {
					for _, in := range []situation{overload, slowOverload, queue} {
						if !slices.ContainsFunc(scenes, func(s *scene) bool { return s.Situation == in && isSet(s, s.Workloads[i]) }) {
							t.Errorf("%s, seed %d, %s: no %s with %s", topology, seed, in, kind, name)
						}
					}
				}
			}
		}
	}
}
