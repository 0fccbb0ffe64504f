package transport

// requestStackSize is about how much stack a request uses, from the acquire loop down to the Redis client's socket.
const requestStackSize = 7680

// PrepareStack grows the stack of a goroutine that is about to send a request. Otherwise, the runtime doubles a new
// goroutine's stack several times deep inside the Redis client, and adjusts about 30 frames each time. If the stack has
// room, it costs only a call.
//
// It does nothing if there are many callers. Most of them then only wait, for a batch or for the end of an outage,
// which takes half the stack.
func (t *Transport) PrepareStack() {
	if t.batchCallers.Load() < manyCallers {
		reserveFrame(-1)
	}
}

// reserveFrame has a large frame, for which the runtime makes room on entry. A negative i leaves the frame untouched,
// and the rest of the function only keeps the compiler from removing it.
//
//go:noinline
func reserveFrame(i int) byte {
	if i < 0 {
		return 0
	}

	var frame [requestStackSize]byte
	frame[i] = 1
	return frame[requestStackSize-1-i]
}
