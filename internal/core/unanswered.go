package core

// Unanswered are the requests of one owner that may still run on the server.
type Unanswered struct {
	Count    int
	Bound    Instant // the last of them was given up then
	NotAfter int64   // the server refuses them from then on, in us of its clock; 0: it does not
	Only     bool    // there was one request and no place, so only this request can have taken the lock
}

func (u *Unanswered) sent(bound Instant, notAfter int64) {
	if u.Count > 0 && (u.NotAfter == 0 || notAfter != 0) {
		notAfter = max(notAfter, u.NotAfter)
		if u.NotAfter == 0 {
			notAfter = 0
		}
	}
	u.Count, u.Bound, u.NotAfter = u.Count+1, max(u.Bound, bound), notAfter
}

func (u *Unanswered) answered() {
	if u.Count--; u.Count <= 0 {
		*u = Unanswered{}
	}
}
