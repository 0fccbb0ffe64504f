// Package bench measures lock performance on a Redis server: round trips, uncontended locks, handoffs and renewals.
//
// The benchmark can run on a shared server. Its keys have randomized names, are deleted after each step, and expire
// if the process dies. It uses scripts, one subscription per client and, if permitted, INFO. It changes no
// settings. To spare a struggling server, it stops if no request gets a usable response for five seconds.
//
// All clients run in this process, so one clock can time a handoff from release to acquisition. They are
// independent and have separate connections, but compete for CPU.
package bench
