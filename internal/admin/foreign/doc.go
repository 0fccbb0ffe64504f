// Package foreign provides read-only access to locks created by other libraries. Each lock is returned as a
// lockkeeper.Queue with a foreign holder. For Redisson, ShedLock and Symfony locks, the holder's Label and Since are
// filled in where the format provides them.
//
// No other part of a value is exposed, because it could be session data or the token that releases the lock.
package foreign
