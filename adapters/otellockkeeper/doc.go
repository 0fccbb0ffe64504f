// Package otellockkeeper provides OpenTelemetry traces and metrics for locks, including wait times and
// lost leases.
//
//	locks, err := lockkeeper.New(conn, lockkeeper.Config{Trace: otellockkeeper.NewTrace()})
//
// # Spans
//
// A lockkeeper.acquire span covers a call to Try, Acquire, Do or Election.Run until it acquires the
// lock or gives up. A lockkeeper.release span covers the release. Both are children of the span in the
// call's context, and have these attributes:
//
//	lockkeeper.lock.name    the name of the lock
//	lockkeeper.lock.fence   the lease's fencing token, if any
//	error.type              why the acquire or release failed: held, queue_full, lost,
//	                        unavailable, closed or _OTHER
//
// When Try finds the lock held, error.type is "held" but the span has no error status, because that
// outcome is expected.
//
// # Metrics
//
//	lockkeeper.acquire.duration   histogram   s         time spent acquiring a lock; with error.type
//	lockkeeper.renewal.duration   histogram   s         renewal request latency; with error.type
//	lockkeeper.lease.count        up-down     {lease}   leases that this process holds
//	lockkeeper.lease.losses       counter     {loss}    leases that were lost before their release
//	lockkeeper.wakeup.delay       histogram   s         how late the client woke up to maintain its leases
//
// Metrics omit lock names to limit cardinality. Use [WithLockNames] to add lockkeeper.lock.name.
package otellockkeeper
