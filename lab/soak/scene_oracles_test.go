package main

import (
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// inScene begins a scenario of one scene from 1 s to 5.5 s, with one workload on the lock "a".
func inScene(in situation, load workload, slots int) *scenario {
	load.Locks = []lockSpec{{Name: "a", TTL: sceneTTL, Slots: slots}}
	s := &scenario{round: round{Scenes: true}}
	only := &scene{Situation: in, Workloads: []workload{load}, From: ms(1000), Until: ms(5500)}
	s.events = []event{{At: only.From, What: sceneBegins, Scene: only}}

	if in == replicasHang || in == slotMoves {
		return s.faultFree(1000, 2000).injectFault(2000, 5000, string(in))
	}
	return s.faultFree(1000, 5500)
}

// grant adds a call that requests the lock and later acquires it. The hold doesn't end.
func (s *scenario) grant(who string, call int64, how string, asked, granted int64) *scenario {
	lease := event{What: held, Fence: uint64(granted), Owner: ownerName(who, call), Until: ms(granted + 1)}
	return s.emit(asked, who, call, event{What: asks, Text: how}).emit(granted, who, call, lease)
}

// work adds a call that requests, acquires and releases the lock.
func (s *scenario) work(who string, call int64, how string, asked, granted, freed int64) *scenario {
	return s.grant(who, call, how, asked, granted).emit(freed, who, call, event{What: free})
}

func (s *scenario) giveUp(who string, call int64, how string, from, to int64, reason kind) *scenario {
	return s.emit(from, who, call, event{What: asks, Text: how}).
		emit(to, who, call, event{What: failed, Text: string(reason)})
}

// failAdopt adds a failed call to Adopt.
func (s *scenario) failAdopt(call, at int64, reason kind) *scenario {
	return s.giveUp("w2", call, byTry, at-100, at, reason).emit(at-100, "w2", call, event{What: adopts, Text: "ticket"})
}

// assertOnlyViolation checks that a scenario has exactly one violation, from the given oracle.
func assertOnlyViolation(t *testing.T, s *scenario, oracle string) {
	t.Helper()
	found := s.history().judge()
	require.Len(t, found, 1)
	assert.Equal(t, found[0].oracle, oracle, found[0].text)
}

func assertValid(t *testing.T, s *scenario) {
	t.Helper()
	assert.Len(t, s.history().judge(), 0)
}

// stall adds a period in which a worker is starved of CPU.
func (s *scenario) stall(from, to int64) *scenario {
	return s.emit(from, "w3", 0, event{What: stall, N: ms(to - from)})
}

func TestSceneDetectsIdleSlots(t *testing.T) {
	busyUntil := func(in situation, kind lockKind, to int64) *scenario {
		return inScene(in, workload{Kind: kind}, sceneSlots).work("w1", 1, byDo, 1000, 1010, to)
	}

	assertOnlyViolation(t, busyUntil(slowOverload, semaphoreKind, 3500), "slots stay busy")
	assertValid(t, busyUntil(slowOverload, semaphoreKind, 5000))
	assertValid(t, busyUntil(overload, mutexKind, 3500))
	assertValid(t, busyUntil(queue, semaphoreKind, 3500))
	assertValid(t, busyUntil(slowOverload, semaphoreKind, 3500).stall(3500, 4500))
}

func TestSceneDetectsOvertakingWithinProcess(t *testing.T) {
	overtakes := func(who string, asked int64) *scenario {
		return inScene(queue, workload{Kind: semaphoreKind}, sceneSlots).
			work("w1", 1, byDo, 1100, 3000, 3300).work(who, 2, byDo, asked, 2000, 2300)
	}

	assertOnlyViolation(t, overtakes("w1", 1600), "FIFO order within a process")
	assertValid(t, overtakes("w2", 1600))
	assertValid(t, overtakes("w1", 1150))
	assertValid(t, overtakes("w1", 1600).stall(1100, 1700))
}

func TestSceneDetectsStarvationOfAll(t *testing.T) {
	behind := func(turns int64) *scenario {
		s := inScene(queue, workload{Kind: allKind}, 0).giveUp("w1", 1, byAll, 1100, 5500, kindHeld)
		for i := range turns {
			s.work("w2", i+1, byDo, 1200+400*i, 1210+400*i, 1500+400*i)
		}
		return s
	}

	assertOnlyViolation(t, behind(9), "All is not starved")
	assertValid(t, behind(4))
	assertValid(t, behind(9).stall(1100, 1700))
}

func TestSceneDetectsContentionReportedAsOutage(t *testing.T) {
	failsWith := func(in situation, how string, reason kind) *scenario {
		return inScene(in, workload{Kind: allKind}, 0).work("w1", 1, byAll, 1000, 1010, 5000).
			giveUp("w2", 1, how, 1500, 2500, reason)
	}

	assertOnlyViolation(t, failsWith(overload, byAll, kindUnavailable), "timeouts under contention match ErrHeld")
	assertValid(t, failsWith(overload, byAll, kindHeld))
	assertValid(t, failsWith(overload, byElection, kindContext))
	assertValid(t, failsWith(replicasHang, byAll, kindUnavailable))
	assertValid(t, failsWith(overload, byAll, kindUnavailable).stall(2300, 2500))
}

func TestSceneDetectsMistimedMaxHold(t *testing.T) {
	limited := func() *scenario { return inScene(queue, workload{Kind: allKind, MaxHold: 600 * time.Millisecond}, 0) }
	const message = "held for 600ms, the longest time that WithMaxHold allows"
	endsAt := func(at int64) *scenario {
		return limited().grant("w1", 1, byAll, 1500, 2000).
			emit(at, "w1", 1, event{What: ended, Text: string(kindLost), Error: message})
	}
	const oracle = "WithMaxHold counts from the last grant"

	assertOnlyViolation(t, endsAt(2100), oracle)
	assertValid(t, endsAt(2590))
	assertValid(t, endsAt(2100).stall(1500, 2000))

	assertOnlyViolation(t, limited().work("w1", 1, byAll, 1500, 2000, 2900), oracle)
	assertValid(t, limited().work("w1", 1, byDo, 1500, 2000, 2900))
}

func TestSceneDetectsWrongSlotFromAll(t *testing.T) {
	reports := func(slot int) *scenario {
		return inScene(queue, workload{Kind: allKind}, 2).work("w1", 1, byAll, 1000, 1010, 1300).inSlot(1).
			emit(1011, "w1", 1, event{What: slotOfAll, Slot: slot})
	}

	assertOnlyViolation(t, reports(0), "All reports its semaphore slot")
	assertValid(t, reports(1))
}

func TestSceneDetectsFailureWithoutFault(t *testing.T) {
	for _, failure := range []what{notPassed, notReentered} {
		t.Run(string(failure), func(t *testing.T) {
			fails := func(in situation) *scenario {
				return inScene(in, workload{Kind: mutexKind}, 0).work("w1", 1, byDo, 1800, 1810, 2100).
					emit(2100, "w1", 1, event{What: failure, Until: ms(2300)})
			}

			assertOnlyViolation(t, fails(queue), "Pass and Reentrant succeed without faults")
			assertValid(t, fails(replicasHang))
			assertValid(t, fails(queue).stall(2100, 2300))
		})
	}
}

func TestSceneDetectsDestroyedTicket(t *testing.T) {
	failedOnce := func() *scenario {
		return inScene(replicasHang, workload{Kind: mutexKind}, 0).work("w1", 1, byDo, 1000, 1010, 1300).
			emit(1310, "w1", 1, event{What: passed, Text: "ticket", Until: ms(5000)}).failAdopt(1, 2300, kindUnavailable)
	}
	adopted := func() *scenario {
		return failedOnce().work("w2", 2, byTry, 3500, 3510, 3800).
			emit(3500, "w2", 2, event{What: adopts, Text: "ticket"})
	}

	assertOnlyViolation(t, failedOnce().failAdopt(2, 2500, kindLost), "tickets stay valid until adopted")
	assertValid(t, adopted())
	assertValid(t, adopted().failAdopt(3, 4000, kindLost))
	assertValid(t, failedOnce().failAdopt(2, 5200, kindLost))
	assertValid(t, failedOnce().failAdopt(2, 4500, kindLost).stall(2300, 4400))
}

func TestSceneDetectsUnexplainedLoss(t *testing.T) {
	loses := func(in situation) *scenario {
		return inScene(in, workload{Kind: semaphoreKind}, sceneSlots).grant("w1", 1, byDo, 1000, 1010).
			emit(3300, "w1", 1, event{What: ended, Text: string(kindLost), Error: "no renewal was answered in time"})
	}

	assertOnlyViolation(t, loses(slotMoves), "no spurious lease loss")
	assertValid(t, loses(replicasHang))
	assertValid(t, loses(slotMoves).stall(2000, 3000))
}

// For any seed, a round combines each lock kind with each setting, including under overload.
func TestDrawScenesCoversAllCombinations(t *testing.T) {
	settings := map[string]func(*scene, workload) bool{
		"WithMaxWait":     func(_ *scene, load workload) bool { return load.MaxWait > 0 },
		"no WithMaxWait":  func(_ *scene, load workload) bool { return load.MaxWait == 0 },
		"WithMaxHold":     func(_ *scene, load workload) bool { return load.MaxHold > 0 },
		"WithExpiry":      func(_ *scene, load workload) bool { return load.Expiry > 0 },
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
						matches := func(s *scene) bool { return s.Situation == in && isSet(s, s.Workloads[i]) }
						if !slices.ContainsFunc(scenes, matches) {
							t.Errorf("%s, seed %d, %s: got no %s with %s, want one", topology, seed, in, kind, name)
						}
					}
				}
			}
		}
	}
}
