package lockproto

// Transfer assigns a new owner, TTL and fencing token to a held lock. Lease.Pass transfers the lock to a ticket.
// Client.Adopt transfers it from the ticket, and back again on failure. It runs lua/transfer.lua.
type Transfer struct {
	Keys       *Keys
	From, To   string // the owners
	TTL        Millis
	Label      string
	NotAfter   int64  // as in Acquire
	AboveFence uint64 // the new fencing token exceeds this one
	Restore    bool   // To is the ticket that From has adopted
}

// Encode returns the request. ReadAcquire reads its reply, unless IsGone is true for it. With Restore, ReadRelease reads it.
func (t Transfer) Encode(s *Scripts) Request {
	keys := t.Keys
	if !keys.isSharer() { // the script takes the keys of a semaphore for a mutex too
		all := keys.ForSharer()
		keys = &all
	}

	args := append(make([]string, 0, 7), t.To, string(t.TTL), t.Label, formatInt(t.NotAfter), t.From, formatFence(t.AboveFence))
	if t.Restore {
		args = append(args, "restore")
	}

	return Request{s.transfer, s.pause.appendTo(keys.list()), args}
}

// IsGone reports whether the reply to a Transfer says that neither owner has the lock.
func IsGone(reply any) bool { return reply == int64(0) }
