package lockkeeper_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

func TestInspect(t *testing.T) {
	bubble(t, func(t *testing.T) {
		h := holds(t, lockkeeper.WithLabel("me"))
		state, err := h.client.Inspect(t.Context(), "orders")
		want := lockkeeper.Holder{Owner: h.lease.Owner(), Fence: h.lease.Fence(), Since: state.Holder.Since, Label: "me"}
		if err != nil || state.Name != "orders" || !state.Held || state.Holder != want || state.Left != lockkeeper.DefaultTTL ||
			!state.Holder.Since.Equal(h.start) {
			t.Errorf("%+v, %v", state, err)
		}
		mustRelease(t, h.lease)
		if state, err = h.client.Inspect(t.Context(), "orders"); err != nil || state != (lockkeeper.State{Name: "orders"}) {
			t.Errorf("a free lock: %+v, %v", state, err)
		}
		h.server.Set(ordersKey, "x", 0)
		if state, err = h.client.Inspect(t.Context(), "orders"); err != nil || !state.Held || !state.Holder.Foreign || state.Left >= 0 {
			t.Errorf("a foreign lock without a TTL: %+v, %v", state, err)
		}
	})
}

// If the state can't be read, Inspect returns an error of Redis with the lock's name, never a wrong state.
func TestInspectFails(t *testing.T) {
	bubble(t, func(t *testing.T) {
		h := holds(t)
		h.server.Set("lockkeeper:for ever", "x", 0)
		for _, f := range []fault{fails(errNetwork), hangs, answers(nil, false), answers("OK", false), answers([]any{"5"}, false)} {
			h.wire.breaks(f)
			_, err := h.client.Inspect(t.Context(), "orders")
			wantErr(t, err, lockkeeper.ErrUnavailable)
			wantErr(t, h.client.Break(t.Context(), "orders", 5), lockkeeper.ErrUnavailable)
			wantErr(t, first(h.client.List(t.Context(), "*")), lockkeeper.ErrUnavailable)
			wantErr(t, first(h.client.Queues(t.Context(), "*")), lockkeeper.ErrUnavailable)
			_, err = h.client.Queue(t.Context(), "orders", 5)
			wantErr(t, err, lockkeeper.ErrUnavailable)
			_, err = h.client.Election("orders").Leader(t.Context())
			wantErr(t, err, lockkeeper.ErrUnavailable)
			if !strings.Contains(err.Error(), `"orders"`) {
				t.Errorf("%q does not name the lock", err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*ms)
		defer cancel()
		h.wire.breaks(hangs)
		start := time.Now()
		_, err := h.client.Inspect(ctx, "orders")
		wantErr(t, err, context.DeadlineExceeded)
		wantTook(t, start, 10*ms)
	})
}

// TestQueue: the holder and the waiters in their order, including those whose places have expired.
func TestQueue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		h := holds(t, lockkeeper.WithLabel("me"))
		q, err := h.client.Queue(t.Context(), "orders", 5)
		if err != nil || !q.Held || q.Holder.Label != "me" || !q.At.Equal(time.Now()) || q.Length != 0 || q.Waiters != nil {
			t.Errorf("without waiters: %+v, %v", q, err)
		}
		for i, place := range []string{"10000:4000:0:1:lockkeeper:wake:", "1000:4000:0:0:lockkeeper:wake:", "10000:4000:0:1:x"} {
			args := []string{fmt.Sprintf("lk1:c%d.x:", i), "10000", fmt.Sprintf("web-%d:1", i), "0", place}
			if _, err := h.server.Eval(t.Context(), sources()["acquire"], ordersKeys, args); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
		}
		want := []lockkeeper.Waiter{
			{Owner: "c0.x", Label: "web-0:1", Since: h.start, Left: 7 * time.Second},
			{Owner: "c1.x", Label: "web-1:1", Since: h.start.Add(time.Second)}, // its place expired a second ago
			{Owner: "c2.x", Label: "web-2:1", Since: h.start.Add(2 * time.Second), Left: 9 * time.Second},
		}
		for _, most := range []int{0, 2, 3, 1000} {
			q, err = h.client.Queue(t.Context(), "orders", most)
			same := func(a, b lockkeeper.Waiter) bool {
				return a.Since.Equal(b.Since) && a.Owner == b.Owner && a.Label == b.Label && a.Left == b.Left
			}
			if err != nil || q.Length != 3 || !slices.EqualFunc(q.Waiters, want[:min(most, 3)], same) {
				t.Errorf("%d waiters: %+v, %v", most, q, err)
			}
		}
		for _, most := range []int{-1, 1001} {
			_, err = h.client.Queue(t.Context(), "orders", most)
			wantErr(t, err, lockkeeper.ErrInvalid)
		}

		h.server.Del(ordersKeys[3]) // without their places the waiters have no labels, and are passed over
		if q, err = h.client.Queue(t.Context(), "orders", 1); err != nil || q.Length != 3 || q.Waiters[0].Label != "" || q.Waiters[0].Left != 0 {
			t.Errorf("without places: %+v, %v", q, err)
		}
		mustRelease(t, h.lease)
		if q, err = h.client.Queue(t.Context(), "orders", 1); err != nil || q.Held || q.Length != 0 {
			t.Errorf("a free lock: %+v, %v", q, err)
		}
	})
}

// TestQueues: all locks that match, or one by its name, without a scan.
func TestQueues(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newServer().wire()
		c := newClient(t, w, lockkeeper.Config{})
		for _, name := range []string{"a:1", "a:2", "b"} {
			mustTry(t, c.Mutex(name))
		}
		for match, want := range map[string]string{"*": "a:1 a:2 b", "a:*": "a:1 a:2", "b": "b", "a": "", "?": "b"} {
			var names []string
			for q, err := range c.Queues(t.Context(), match) {
				if err != nil || !q.Held {
					t.Errorf("%s: %+v, %v", match, q, err)
				}
				names = append(names, q.Name)
			}
			slices.Sort(names)
			if got := strings.Join(names, " "); got != want {
				t.Errorf("%s matches %q, want %q", match, got, want)
			}
		}
		if list, err := c.QueuesOf(t.Context(), "b", "free"); err != nil || len(list) != 2 || !list[0].Held || list[1].Held || list[1].Name != "free" {
			t.Errorf("two by name: %+v, %v", list, err)
		}
		if _, err := c.QueuesOf(t.Context(), "b", ""); !errors.Is(err, lockkeeper.ErrInvalid) {
			t.Errorf("no name among several: %v", err)
		}
		if err := first(c.Queues(t.Context(), "")); !errors.Is(err, lockkeeper.ErrInvalid) {
			t.Errorf("no name: %v", err)
		}
	})
}

func TestListStopsWhenToldTo(t *testing.T) {
	bubble(t, func(t *testing.T) {
		w := newServer().wire()
		c := newClient(t, w, lockkeeper.Config{})
		for i := range 250 {
			mustTry(t, c.Mutex(fmt.Sprint(i)))
		}
		n := w.sent("state")
		for range c.List(t.Context(), "*") {
			break
		}
		if n = w.sent("state") - n; n != 1 {
			t.Errorf("%d requests for the first lock of many", n)
		}
	})
}

func TestErrorsInWords(t *testing.T) {
	held := &lockkeeper.HeldError{Name: "orders", Holder: lockkeeper.Holder{Foreign: true}, Left: -ms, Err: context.DeadlineExceeded}
	for want, err := range map[string]error{
		`lockkeeper: "orders" is held by a holder that is not Lockkeeper, without a TTL (context deadline exceeded)`: held,
		`lockkeeper: "orders" is held by me (fence 7), 3s left unless renewed`: &lockkeeper.HeldError{
			Name: "orders", Holder: lockkeeper.Holder{Owner: "x", Fence: 7, Label: "me"}, Left: 3 * time.Second},
		`lockkeeper: lease on "orders" (fence 7) lost: no renewal was answered in time: connection reset by peer`: &lockkeeper.LostError{
			Name: "orders", Fence: 7, Reason: "no renewal was answered in time", Err: errNetwork},
		`lockkeeper: acquire "orders": no usable answer from Redis: OOM x (maxmemory is reached: raise it or free memory; keep locks on a server with noeviction)`: &lockkeeper.UnavailableError{
			Op: "acquire", Name: "orders", Err: replies("OOM x")},
		`BUSYKEY whatever`: replies("BUSYKEY whatever"),
	} {
		if err.Error() != want {
			t.Errorf("got  %s\nwant %s", err, want)
		}
	}
}
