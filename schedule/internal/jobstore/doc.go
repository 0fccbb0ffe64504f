// Package jobstore keeps the jobs of a schedule on Redis. It owns the keys and the scripts, lets the requests of many
// jobs travel together, and returns plain records. docs/internals/protocol.md describes what it stores.
package jobstore
