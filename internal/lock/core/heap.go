package core

// A heap is a min-heap ordered by time. Unlike with container/heap, an item knows its index, so it can be moved and
// removed. Times are stored alongside the items, and a node has four children, because ten thousand items are scattered
// in memory, and loading one costs more than comparing it.
type heap[T item] []node[T]

type node[T item] struct {
	at Instant // x.next() when the node was stored
	x  T
}

// An item is in one heap at most. spot points to its index there, which is -1 outside.
type item interface {
	next() Instant
	spot() *int
}

const children = 4

func (h *heap[T]) add(x T) {
	*h = append(*h, node[T]{})
	h.up(len(*h)-1, node[T]{x.next(), x})
}

func (h heap[T]) put(i int, n node[T]) {
	h[i] = n
	*n.x.spot() = i
}

// up stores n in the vacant slot i, or sifts it up from there.
func (h heap[T]) up(i int, n node[T]) {
	for i > 0 {
		parent := (i - 1) / children
		if n.at >= h[parent].at {
			break
		}

		h.put(i, h[parent])
		i = parent
	}

	h.put(i, n)
}

// down stores n in the vacant slot i, or sifts it down from there.
func (h heap[T]) down(i int, n node[T]) {
	for {
		first := children*i + 1
		if first >= len(h) {
			break
		}

		child := first
		for other := first + 1; other < min(first+children, len(h)); other++ {
			if h[other].at < h[child].at {
				child = other
			}
		}

		if h[child].at >= n.at {
			break
		}

		h.put(i, h[child])
		i = child
	}

	h.put(i, n)
}

// fix restores the heap order after the time of the item at i has changed.
func (h heap[T]) fix(i int) {
	if i < 0 {
		return
	}

	h.settle(i, h[i].x)
}

func (h heap[T]) settle(i int, x T) {
	n := node[T]{x.next(), x}
	if i > 0 && n.at < h[(i-1)/children].at {
		h.up(i, n)
		return
	}

	h.down(i, n)
}

func (h *heap[T]) remove(x T) {
	i := *x.spot()
	last := len(*h) - 1
	if i < 0 {
		return
	}

	moved := (*h)[last].x
	(*h)[last] = node[T]{}
	*h = (*h)[:last]
	if i < last {
		h.settle(i, moved)
	}

	*x.spot() = -1
}
