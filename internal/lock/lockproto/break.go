package lockproto

// Break force-releases a lock if it has exactly this fencing token. It runs lua/break.lua. To remove one of several
// holders, use Release.OnlyFence.
type Break struct {
	Keys  *Keys // of the mutex
	Fence uint64
}

// Encode returns the request. ReadBreak reads its reply.
func (b Break) Encode(s *Scripts) Request {
	return Request{s.breakLock, s.pause.appendTo(b.Keys.list()), []string{formatFence(b.Fence)}}
}

// A BreakReply reports that the lock was broken, or else its current state.
type BreakReply struct {
	IsBroken bool
	Found    LockState
}

// ReadBreak reads the reply to a Break.
func ReadBreak(reply any) (BreakReply, error) {
	if reply == int64(1) {
		return BreakReply{IsBroken: true}, nil
	}

	v, _ := reply.([]any)
	if len(v) != 3 {
		return BreakReply{}, unexpected(reply)
	}

	return BreakReply{Found: readLockState(v[0], v[1])}, nil
}
