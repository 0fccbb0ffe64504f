// Package foreign reads the locks of other libraries, and never writes. It returns them as a lockkeeper.Queue with a
// foreign holder, whose Label and Since it fills in if the key has the format of Redisson, ShedLock or Symfony.
//
// Nothing else of a value leaves this package, because it may be a session, or the token that releases the lock.
package foreign
