package core

// Unanswered counts the requests of one attempt to get a lock that have had no answer, and so may still run on the
// server.
type Unanswered struct {
	Count    int
	Deadline Instant // when the client gives up the last of them
	NotAfter int64   // the server refuses them after this time, in microseconds of its clock; 0 means never
	Only     bool    // there was one request and no place, so only this request can have taken the lock
}

// sent adds a request. If any of the requests has no NotAfter, the result has none.
func (u *Unanswered) sent(deadline Instant, notAfter int64) {
	if u.Count > 0 && (u.NotAfter == 0 || notAfter != 0) {
		notAfter = max(notAfter, u.NotAfter)
		if u.NotAfter == 0 {
			notAfter = 0
		}
	}
	u.Count, u.Deadline, u.NotAfter = u.Count+1, max(u.Deadline, deadline), notAfter
}

// answered removes a request.
func (u *Unanswered) answered() {
	if u.Count--; u.Count <= 0 {
		*u = Unanswered{}
	}
}
