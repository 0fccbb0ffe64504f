// Package flushtest is the fixture for the tests of package flush and its internal packages. A test makes a [World], which
// is one job on real servers. It then acts as the application, the worker or an operator, and compares the rows:
//
//	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
//		w.SetMarked("player:1", "name", "Ann")
//		w.Pass()
//		w.WantRows(flushtest.SelectPlayers, "1 Ann -")
//	}, flushtest.Players())
//
// A method whose name begins with Want compares at once, and one with Await waits for a running [Worker]. A [Tap] lets
// a test act between the worker's requests to Redis. What only one package needs stays in that package's tests.
//
// flushtest imports flush, so only an external test package such as guard_test can use it. It also links all SQL drivers,
// so a package whose tests need no database does without it.
package flushtest
