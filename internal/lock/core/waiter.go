package core

// A Waiter is one call that wants the lock.
type Waiter struct {
	Call    any // the root package's object
	Options HoldOptions

	queued     bool
	next, prev *Waiter
}

// A wait queue's calls form a doubly linked list, in arrival order.

func (wq *WaitQueue) push(w *Waiter) {
	w.queued = true
	w.prev = wq.last
	w.next = nil
	if wq.last == nil {
		wq.first = w
	} else {
		wq.last.next = w
	}

	wq.last = w
	wq.length++
}

func (wq *WaitQueue) pop() *Waiter {
	w := wq.first
	wq.remove(w)
	return w
}

func (wq *WaitQueue) remove(w *Waiter) {
	if w.prev == nil {
		wq.first = w.next
	} else {
		w.prev.next = w.next
	}

	if w.next == nil {
		wq.last = w.prev
	} else {
		w.next.prev = w.prev
	}

	w.queued = false
	w.prev = nil
	w.next = nil
	wq.length--
}
