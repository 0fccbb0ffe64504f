package lockproto

// Trim shortens a hold to TTL from now, if it would last longer. It runs lua/trim.lua.
type Trim struct {
	Keys  *Keys
	Owner string // without "lk1:" and the colon
	TTL   Millis
}

// Encode returns the request. Its reply needs no reading.
func (t Trim) Encode(s *Scripts) Request {
	return Request{s.trim, t.Keys.appendHoldKeys(nil), []string{t.Owner, string(t.TTL)}}
}
