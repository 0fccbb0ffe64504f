// Package endtoend tests Lockkeeper the way a Go service uses it: through the public API, with default settings and a
// pool from sql.Open. It is in lab so that GORM, sqlx and the extra drivers don't become dependencies of the library.
//
// The service runs a flush job and a schedule in child processes. The test plays the rest of the application: it
// writes to Redis, holds row locks, kills a process, and checks the tables with plain SQL. The service and the
// database servers are in UTC+8.
//
// Run it from the repository root with make test-race-endtoend. mattn/go-sqlite3 needs cgo.
package endtoend
