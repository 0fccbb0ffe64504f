// Package doctor looks for problems of a Redis server, and of the database of a flush, that would
// harm users of Lockkeeper.
//
//	facts, err := doctor.Look(ctx, doctor.Patient{Redis: rdb, Conn: conn, TTL: ttl})
//	report := doctor.Judge(facts)
//
// Look reads all facts once and judges nothing. The command adds the trials of a real lock and of follow. Judge does no I/O: each check is a function from
// the facts to findings. A fact that could not be read has its zero value. A check that lacks its
// facts returns no finding, so it neither complains nor says that all is well.
//
// docs/operations/redis.md#doctor lists the checks, and a test compares the list.
package doctor
