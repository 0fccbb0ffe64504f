package core

// Unanswered counts the requests of one acquire attempt that got no reply, and so may still run on the server.
type Unanswered struct {
	Count    int
	Deadline Instant // when the last of them times out on the client
	NotAfter int64   // the server rejects them after this time, in microseconds on its clock; 0 means never
	Only     bool    // there was one request and no queue position, so only it can have acquired the lock
}

// sent adds a request. If any of the requests has no NotAfter, the result has none.
func (u *Unanswered) sent(deadline Instant, notAfter int64) {
	switch {
	case u.Count <= 0:
		u.NotAfter = notAfter
	case u.NotAfter == 0 || notAfter == 0: // one of the requests has no time limit
		u.NotAfter = 0
	default:
		u.NotAfter = max(u.NotAfter, notAfter)
	}

	u.Count++
	u.Deadline = max(u.Deadline, deadline)
}

// answered removes a request.
func (u *Unanswered) answered() {
	if u.Count--; u.Count <= 0 {
		*u = Unanswered{}
	}
}
