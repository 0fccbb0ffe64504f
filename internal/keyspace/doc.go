// Package keyspace identifies Lockkeeper's auxiliary Redis keys: lock metadata, and the state of flush jobs, schedules
// and gocron jobs.
package keyspace
