// Package lockkeepertest provides utilities for testing Redis client adapters and code that uses
// Lockkeeper.
//
// [Memory] is an in-process Conn that needs no server or port. It runs Lockkeeper's real Lua scripts,
// so it supports locks, schedules, gocronlock, and flush producers and engines. A [Hook] can inject
// lost replies, hangs and errors. Inside a testing/synctest bubble, tests don't have to wait for TTLs
// or renewals:
//
//	func TestReportRunsOnce(t *testing.T) {
//		synctest.Test(t, func(t *testing.T) {
//			locks, _ := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
//			defer locks.Close(t.Context())
//			// ...
//		})
//	}
//
// Keep these limitations in mind:
//
//   - Memory implements the common write commands for strings, hashes, sets, lists, sorted sets and
//     streams. Any other command from a producer or Lease.Exec fails with an error that names it.
//   - Config.FailoverPause causes no delay.
//   - Config.Sentinel is unsupported, because the client would query real Sentinels.
//   - Every request costs CPU time, and a scheduler sends about one per second. To test a nightly job,
//     sleep in the bubble until just before its scheduled time, then start the scheduler.
//
// [Conformance] is the test suite that every Conn implementation must pass.
package lockkeepertest
