// Package flushtest provides fixtures for testing package flush and its internal packages. A test creates an [Env],
// which is one job on real servers. It then acts as the application, a worker or an operator, and checks the rows:
//
//	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
//		env.SetMarked("player:1", "name", "Ann")
//		env.RunPass()
//		env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
//	}, flushtest.Players())
//
// Assert methods report a failure and continue, Require methods stop the test, and WaitFor methods wait for a running
// [Worker]. A [HookConn] runs test code between a worker's Redis requests. Helpers that only one package needs belong
// in that package's tests.
//
// flushtest imports flush, so only an external test package such as guard_test can use it. It also links all SQL drivers,
// so a package whose tests need no database does without it.
package flushtest
