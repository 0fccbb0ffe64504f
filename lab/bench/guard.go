package main

import "sync/atomic"

// A guard is the data that a lock protects, in the memory of one process or shared by several.
// Only inside and holders are atomic: the lock alone must keep the other fields exact. Each field has
// 8 bytes, so that all processes find it at the same place.
type guard struct {
	inside atomic.Int64 // the holder's number, from 1; 0 without a holder
	count  int64        // of all holds so far
	group  int64        // of the last holder, from 1
	left   int64        // when the last holder called unlock, on the monotonic clock

	holders atomic.Int64 // how many hold a semaphore, which uses no other field
}

// An entry is what a new holder finds in the guard.
type entry struct {
	alone   bool  // there was no other holder
	handoff bool  // the holder before was of another group
	left    int64 // when the holder before called unlock
}

// enter is called right after lock has returned. Hand-offs are counted between groups. A
// group is a goroutine, a client or a process.
func (g *guard) enter(who, group int64) entry {
	e := entry{
		alone:   g.inside.CompareAndSwap(0, who),
		handoff: g.group != 0 && g.group != group,
		left:    g.left,
	}
	g.group = group
	g.count++
	return e
}

// leave is called right before unlock, and reports whether there was still no other holder.
func (g *guard) leave(who, now int64) (alone bool) {
	g.left = now
	return g.inside.CompareAndSwap(who, 0)
}
