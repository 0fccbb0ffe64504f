// Package clock measures for how long a lease is valid. Unlike Go's monotonic clock, it counts the time for which the
// machine was suspended, if the system tells, because the lock's key on the server ages in that time too.
package clock
