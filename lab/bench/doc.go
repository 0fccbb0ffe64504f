// Command bench compares Lockkeeper with other Redis lock libraries, and with raw commands sent through the same
// clients. Run it from the repository root:
//
//	make bench-peers ARGS='[-quick] [-unix] [-run S1,S3] [-systems A,B] [-reps N] [-own-rate] [-json FILE] [-md FILE]'
//
// The systems alternate within each scenario. For isolation, each measurement gets new client processes and its own
// redis-server on a free port, which counts the requests. Each lock protects a counter, and the exit code is 1 if its
// final value is wrong.
//
// The report ends with Lockkeeper's results relative to the best other library, and to the upper bound set by its bare
// scripts. A run takes about 35 minutes, including 19 for S12.
//
//	S1      an uncontended lock, one goroutine
//	S1try   Try on a held lock, one goroutine
//	S2      uncontended locks, 4, 16, 64 and 512 goroutines; all systems interleaved on one server
//	        S2-4-spawn: like S2-4, but each cycle runs on a new goroutine
//	S3      one lock, 64 goroutines of a process
//	S4      one lock, 8 processes of 4 goroutines
//	S4w     one lock, 8, 50 and 200 waiting clients
//	S5      10,000 locks held for 30 s; S5busy: on a busy machine
//	S6      the holder is killed; S6keys: with 10,000 other keys
//	S7      the holder is suspended for twice the TTL, and resumed
//	S8      Redis is paused while a client acquires a free lock
//	S9      a semaphore of 5 slots, 64 clients
//	S11     an uncontended multi-lock of 2 or 8 names; S11w: 8 processes contend for 2 or 8 names
//	S12     an outage under load: calls arrive at a fixed rate while Redis is unresponsive or restarts
//	S13     free locks behind Sentinel with each failover setting; 1, 16 and 128 goroutines
//	S14     free locks on Redis Cluster with replicas; 128 goroutines
//
// To compensate for drift in the host's speed, the measurements of uncontended locks are interleaved. In S1, each
// system alternates with the raw commands on every cycle. In S2, S13 and S14, the systems share their servers and run
// one at a time, in random order. A time slice lasts from 8 ms (up to 16 goroutines) to 100 ms (512), and throughput is
// the mean over the slices.
//
// To rerun part of docs/reference/benchmarks.md:
//
//	make bench-peers ARGS='-run S2-4'     # uncontended locks with 4 callers, both variants, one minute
//	make bench-peers ARGS='-run S13,S14'  # replicas, Sentinel and Redis Cluster, about two minutes
//	make bench-peers ARGS='-run S11w'     # contended multi-locks
//
// Each sys_*.go file adapts one library. The scenarios are split between the coordinator (scen_*.go) and the workers
// (work_*.go), which are child processes of the same program. The command requires Linux.
//
// For contributors, the Go benchmarks BenchmarkUncontended and BenchmarkSentinel compare free locks with raw commands:
//
//	make bench
package main
