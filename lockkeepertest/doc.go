// Package lockkeepertest helps to test code that uses Lockkeeper, and adapters that
// connect it to a Redis client.
//
// [Memory] is a Conn in the test's own process, without a server or a port. It works inside a
// testing/synctest bubble, where no test waits for a TTL or a renewal. It runs Lockkeeper's real Lua
// scripts, so it serves locks, schedules, gocronlock, and the producers and engines of a flush. A hook can
// lose replies, hang or fail.
//
//	func TestReportRunsOnce(t *testing.T) {
//		synctest.Test(t, func(t *testing.T) {
//			locks, _ := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
//			defer locks.Close(t.Context())
//			// ...
//		})
//	}
//
// Memory knows the common commands that change a string, hash, set, list, sorted set or stream. If a
// producer or Lease.Exec sends another command, the error names it. Config.FailoverPause causes no delay on a Memory.
// Config.Sentinel does not go with a Memory: the client would ask real Sentinels, which do not know this server.
//
// Each request costs CPU time, and a scheduler sends about one per second. To test a nightly job, sleep in the
// bubble until shortly before its tick, and start the scheduler then.
//
// [Conformance] is the suite that every Conn has to pass.
package lockkeepertest
