// Package doctor diagnoses problems with a Redis server, and with the flush job or schedule that uses it.
//
//	facts, err := doctor.Inspect(ctx, doctor.Target{Redis: rdb, Conn: conn, TTL: ttl})
//	report := doctor.Diagnose(facts)
//
// Inspect collects facts without evaluating them, and the command adds the results of testing a real lock and change
// capture. Diagnose does no I/O: each check is a function from facts to findings. A fact that couldn't be read has its
// zero value, and checks that depend on it report neither a problem nor success.
//
// The checks are listed in docs/reference/doctor.md#checks, which a test keeps in sync.
package doctor
