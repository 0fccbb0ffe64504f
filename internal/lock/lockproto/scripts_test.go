package lockproto_test

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// These differential tests run each script on a real server and on lockkeepertest's model of Redis. Replies, keys and
// notifications must agree, apart from the time that passes between the two, and each script must keep the invariants.

// eval runs a script by name. It accepts any keys and arguments, including some that no typed request can produce.
func eval(ctx context.Context, conn script.Runner, name string, keys, args []string) (any, error) {
	var renew lockproto.Renew
	renew.Add(lockproto.Hold{Keys: mutex("a")}, hour)
	byName := map[string]*script.Script{
		"acquire": scripts.Acquire,
		"release": scripts.Release,
		"renew":   renew.Encode().Script,
		"raise":   lockproto.Raise{Keys: mutex("a")}.Encode(scripts).Script,
		"break":   lockproto.Break{Keys: mutex("a")}.Encode(scripts).Script,
		"state":   lockproto.State{}.Encode().Script,
		"line":    lockproto.InspectQueue{}.Encode().Script,
	}
	return byName[name].Run(ctx, conn, new(script.ShebangSupport), keys, args)
}

// A pair is a real server and a model in the same state. In its arrays, the real server comes first.
type pair struct {
	t        *testing.T
	real     *redistest.Conn
	model    *lockkeepertest.Memory
	messages [2]chan string       // "channel payload"
	fences   [2]map[string]string // the latest fencing token of each lock
	log      []string             // the steps so far, for failure messages
}

// channels are those of listening clients, and one without the prefix, to which no script may publish.
var channels = []string{"wake:a", "wake:b", "a"}

// A reusedServer is a real server that many pairs use in turn.
type reusedServer struct {
	conn     *redistest.Conn
	messages chan string
}

func newReusedServer(tb testing.TB) *reusedServer {
	tb.Helper()
	s := redistest.Start(tb)
	redis := &reusedServer{conn: redistest.NewConn(s.Addr()), messages: make(chan string, 10_000)}
	tb.Cleanup(redis.conn.Close)
	ctx, cancel := context.WithCancel(context.Background())
	tb.Cleanup(cancel)

	for _, channel := range channels {
		ready := make(chan struct{}, 1)
		record := func(payload string) { redis.messages <- channel + " " + payload }
		go func() { _ = redis.conn.Listen(ctx, channel, func() { ready <- struct{}{} }, record) }()
		receiveOrFail(tb, "the subscription", ready)
	}
	return redis
}

// receiveOrFail waits for up to a minute, which only a hang exceeds.
func receiveOrFail[T any](tb testing.TB, what string, from <-chan T) (value T) {
	tb.Helper()
	select {
	case value = <-from:
	case <-time.After(time.Minute):
		tb.Fatalf("timed out waiting for %s", what)
	}
	return value
}

func newPair(t *testing.T, redis *reusedServer) *pair {
	t.Helper()
	p := &pair{t: t, real: redis.conn, model: lockkeepertest.NewMemory()}
	p.messages = [2]chan string{redis.messages, make(chan string, 10_000)}
	p.fences = [2]map[string]string{{}, {}}
	_, err := redis.conn.Do(t.Context(), "FLUSHALL")
	require.NoError(t, err)

	for _, channel := range channels {
		ready := make(chan struct{})
		record := func(payload string) { p.messages[1] <- channel + " " + payload }
		go func() { _ = p.model.Listen(t.Context(), channel, func() { close(ready) }, record) }()
		<-ready
	}
	return p
}

// run runs a script on the server and on the model, and compares the replies.
func (p *pair) run(name string, keys []string, args [2][]string) {
	p.t.Helper()
	p.log = append(p.log, fmt.Sprint(name, " ", keys, " ", args[0]))
	defer p.checkInvariants(name, keys, args[1], p.readKeys(keys))

	var replies [2]any
	for i, conn := range []script.Runner{p.real, p.model} {
		reply, err := eval(p.t.Context(), conn, name, keys, args[i])
		if err != nil {
			require.NotEqual(p.t, script.ErrorText(err), "", name, err)
			reply = "error " + script.Code(script.ErrorText(err))
		}
		p.recordFence(i, keys[0], name, reply)
		if fence, ok := reply.(string); ok && name == "acquire" && timestampPattern.MatchString(fence) {
			reply = []any{fence, fence} // a moment before, the counter may have been ahead of the clock
		}
		replies[i] = reply
	}

	if !roughlyEqual(replies[0], replies[1]) {
		p.fail("the server replied %#v, the model %#v", replies[0], replies[1])
	}
}

// A keyState is a key of the model at one moment.
type keyState struct {
	exists bool
	value  string
	ttl    time.Duration
}

func (p *pair) readKeys(keys []string) []keyState {
	states := make([]keyState, len(keys))
	for i, key := range keys {
		value, exists := p.model.Get(key)
		states[i] = keyState{exists: exists, value: value, ttl: p.model.TTL(key)}
	}
	return states
}

// checkInvariants checks what a script has done to its keys. The first is the lock, and the second its counter.
func (p *pair) checkInvariants(name string, keys, args []string, before []keyState) {
	p.t.Helper()
	after := p.readKeys(keys)
	for i, key := range keys {
		if after[i].exists && after[i].ttl < 0 && (!before[i].exists || before[i].ttl >= 0) {
			p.fail("%s has no TTL", key)
		}
	}

	old, _ := script.ParseValue(before[0].value)
	mayChange := !before[0].exists && name == "acquire"
	switch name {
	case "release", "raise":
		mayChange = strings.HasPrefix(before[0].value, args[0])
	case "break":
		mayChange = fmt.Sprint(old.Fence) == args[0]
	}
	isChanged := after[0].exists != before[0].exists || after[0].value != before[0].value
	isShortened := after[0].ttl < before[0].ttl-maxLag
	if !mayChange && (isChanged || isShortened) {
		p.fail("got the lock %v, want it to remain %v", after[0], before[0])
	}

	granted, ours := script.ParseValue(after[0].value)
	if !ours || after[0].value == before[0].value {
		return
	}
	used := script.Number(before[1].value)
	if name == "release" { // it returns the reserved tokens that were not used
		used = max(old.Fence, script.Number(args[1]))
	}
	const counterLimit = 9e15 // a counter this high is invalid
	if granted.Fence <= used && used < counterLimit {
		p.fail("got the fencing token %d, want more than %d", granted.Fence, used)
	}
	if granted.Fence > script.Number(after[1].value) {
		p.fail("got the fencing token %d, want at most the counter, %s", granted.Fence, after[1].value)
	}
}

// assertHolder checks who holds the lock of queueKeys, and how many wait for it.
func (p *pair) assertHolder(owner string, waiters int) {
	p.t.Helper()
	value, _ := p.model.Get(queueKeys[0])
	holder, _ := script.ParseValue(value)
	assert.Equal(p.t, holder.Owner, owner)
	assert.Len(p.t, p.model.Line(queueKeys[2]), waiters)
	assert.Equal(p.t, len(p.model.Places(queueKeys[3])), waiters, "entries in the hash of waiters")
}

// recordFence saves the fencing token from a grant, which the break script needs.
func (p *pair) recordFence(i int, key, script string, reply any) {
	switch v := reply.(type) {
	case string:
		if script == "acquire" || script == "raise" {
			p.fences[i][key] = v
		}
	case []any:
		mayGrant := script == "acquire" || script == "release"
		if len(v) == 2 && v[0] != "late" || len(v) == 4 && v[0] != "held" && mayGrant {
			if fence, ok := v[0].(string); ok {
				p.fences[i][key] = fence
			}
		}
	}
}

func (p *pair) fail(format string, args ...any) {
	p.t.Helper()
	p.t.Fatalf("%s\nafter:\n%s", fmt.Sprintf(format, args...), strings.Join(p.log, "\n"))
}

// do makes the same change on both servers, as a plain client.
func (p *pair) do(on func(m *lockkeepertest.Memory), command ...string) {
	p.t.Helper()
	p.log = append(p.log, strings.Join(command, " "))
	_, err := p.real.Do(p.t.Context(), command...)
	require.NoError(p.t, err)
	on(p.model)
}

func (p *pair) set(key, value string) {
	p.do(func(m *lockkeepertest.Memory) { m.Set(key, value, 0) }, "SET", key, value)
}

func (p *pair) del(key string) { p.do(func(m *lockkeepertest.Memory) { m.Del(key) }, "DEL", key) }

var timestampPattern = regexp.MustCompile(`\b1[5-9]\d{14}\b`) // a present-day Unix time in microseconds

// maxLag is the longest time that a busy host may need for one step on both servers, which read the same clock.
const maxLag = 20 * time.Second

// roughlyEqual compares replies. Timestamps in microseconds and TTLs in milliseconds may differ by maxLag.
func roughlyEqual(a, b any) bool {
	switch a := a.(type) {
	case int64:
		b, ok := b.(int64)
		return ok && (a == b || a > 1000 && b > 1000 && max(a-b, b-a) < maxLag.Milliseconds())
	case string:
		b, ok := b.(string)
		return ok && timestampPattern.ReplaceAllString(a, "T") == timestampPattern.ReplaceAllString(b, "T") &&
			slices.EqualFunc(timestampPattern.FindAllString(a, -1), timestampPattern.FindAllString(b, -1), sameTime)
	case []any:
		b, ok := b.([]any)
		return ok && slices.EqualFunc(a, b, roughlyEqual)
	}
	return a == nil && b == nil
}

func sameTime(a, b string) bool {
	x, errX := strconv.ParseInt(a, 10, 64)
	y, errY := strconv.ParseInt(b, 10, 64)
	return errX == nil && errY == nil && max(x-y, y-x) < maxLag.Microseconds()
}

// compareKeys checks that the server and the model have the same keys, values and TTLs.
func (p *pair) compareKeys() {
	p.t.Helper()
	var keys []string
	for key, err := range p.real.Scan(p.t.Context(), "*") {
		require.NoError(p.t, err)
		if !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	if modeled := p.model.Keys(); !slices.Equal(keys, modeled) {
		p.fail("the server has the keys %q, the model %q", keys, modeled)
	}

	for _, key := range keys {
		reply := func(command ...string) any {
			reply, err := p.real.Do(p.t.Context(), command...)
			require.NoError(p.t, err)
			return reply
		}
		if reply("TYPE", key) == "hash" {
			fields, modeled := reply("HGETALL", key).([]any), p.model.Places(key)
			for i := 0; i < len(fields); i += 2 {
				if owner := fields[i].(string); !roughlyEqual(fields[i+1], modeled[owner]) {
					p.fail("waiter %s of %s is %q on the server, %q in the model",
						owner, key, fields[i+1], modeled[owner])
				}
			}
			if len(fields) != 2*len(modeled) {
				p.fail("%s has %v on the server, %v in the model", key, fields, modeled)
			}
		} else if reply("TYPE", key) == "zset" {
			waiters := script.Texts(reply("ZRANGE", key, "0", "-1"))
			if modeled := p.model.Line(key); !slices.Equal(waiters, modeled) {
				p.fail("queue %s is %q on the server, %q in the model", key, waiters, modeled)
			}
		} else if value, _ := p.model.Get(key); !roughlyEqual(reply("GET", key), value) {
			p.fail("key %s is %q on the server, %q in the model", key, reply("GET", key), value)
		}

		left, modeled := time.Duration(reply("PTTL", key).(int64))*time.Millisecond, p.model.TTL(key)
		if (left < 0) != (modeled < 0) || left > 0 && (left-modeled).Abs() > maxLag {
			p.fail("key %s has %s left on the server, %s in the model", key, left, modeled)
		}
	}
}

// compareMessages compares the messages to the clients.
func (p *pair) compareMessages() {
	p.t.Helper()
	got := [2]map[string][]string{{}, {}}

	// A final marker shows that all earlier messages have arrived.
	for _, channel := range channels {
		_, err := p.real.Do(p.t.Context(), "PUBLISH", channel, "end")
		require.NoError(p.t, err)
		p.model.Publish(channel, "end")
	}

	for i, messages := range p.messages {
		for ends := 0; ends < len(channels); {
			channel, payload, _ := strings.Cut(receiveOrFail(p.t, "the final marker", messages), " ")
			got[i][channel] = append(got[i][channel], payload)
			if payload == "end" {
				ends++
			}
		}
	}

	same := func(a, b []string) bool {
		return slices.EqualFunc(a, b, func(a, b string) bool { return roughlyEqual(a, b) })
	}
	if !maps.EqualFunc(got[0], got[1], same) {
		p.fail("the server published %q, the model %q", got[0], got[1])
	}
}

// play runs the steps that the bytes encode, and compares the keys after each one.
func (p *pair) play(moves []byte) {
	p.t.Helper()
	next := func(n int) int {
		if len(moves) == 0 {
			return 0
		}
		b := moves[0]
		moves = moves[1:]
		return int(b) % n
	}

	for len(moves) > 0 {
		p.step(next)
		p.compareKeys()
	}
	p.compareMessages()
}

// Queue position arguments, in the format of lockproto.QueuePosition.
const (
	subscribed   = "100000:200000:0:1:wake:"
	polling      = "100000:200000:0:0:wake:"
	expiring     = "0:200000:0:1:wake:"
	limitedToTwo = "100000:200000:2:1:wake:"
)

// The choices for a random step.
var (
	locks      = []string{"lock:1", "lock:2"}
	positions  = []string{subscribed, subscribed, polling, expiring, limitedToTwo}
	sinces     = []string{"1000", "2000", "9000000000000000"}
	ttls       = []string{"100000", "200000", "300000"}
	seenFences = []string{"5", "4000000000000000", "1000"}

	// Owners from two subscribed clients, from clients that have died, and from one that never subscribes.
	owners = []string{"a.1", "a.2", "b.1", "b.2", "gone.1", "gone.2", "x"}

	// Lock values that another program might write. Some resemble ours.
	values = []string{
		"", "x", "lk1:a.9:5:6:y", "lk1:a.1:7:8:y", "lk1:x:0:0:y", "lk1:x:5:6", "lk1:x:5:6:label", "lk1::5:6:y",
		"lk1:x:05:6:y", "lk1:x",
	}

	// Fence counters: empty, behind or ahead of the clock, too large, or malformed.
	counters = []string{
		"", "5", "3999999999999999", "4000000000000000", "8999999999999999", "9000000000000000",
		"99999999999999999999", "nonsense", "nan",
	}
)

func pick[T any](next func(int) int, from []T) T { return from[next(len(from))] }

// both gives the server and the model the same arguments.
func both(args ...string) [2][]string { return [2][]string{args, args} }

// acquireArgs returns the arguments of an acquire without a deadline. With a position, it joins the wait queue.
func acquireArgs(owner string, position ...string) []string {
	return append([]string{owner, "100000", "label", "0"}, position...)
}

// step runs one script or plain command. next(n) makes each choice, from 0 to n-1.
func (p *pair) step(next func(n int) int) {
	p.t.Helper()
	lock := pick(next, locks)
	tag := "{" + lock + "}:lk-"
	counter, queue, waiters := tag+"fence", tag+"line", tag+"places"
	keys := []string{lock, counter, queue, waiters}
	pickOwner := func() string {
		value, _ := p.model.Get(lock)
		if part := strings.Split(value, ":"); len(part) > 3 && part[0] == "lk1" && part[1] != "" && next(2) == 0 {
			return "lk1:" + part[1] + ":" // the current holder
		}
		return "lk1:" + pick(next, owners) + ":"
	}
	pickDeadline := func() string {
		inAnHour := strconv.FormatInt(time.Now().Add(time.Hour).UnixMicro(), 10)
		return pick(next, []string{"0", "1", "1500000000000000", inAnHour})
	}
	pickQueueArgs := func() []string {
		return []string{pick(next, positions), pick(next, sinces)}[:1+next(2)] // the second is optional
	}

	switch next(16) {
	case 0, 1, 11, 12, 13:
		args := []string{pickOwner(), pick(next, ttls), "label", pickDeadline()}
		if next(4) > 0 {
			args = append(args, pickQueueArgs()...)
		}
		p.run("acquire", keys, both(args...))
	case 2, 6, 14, 15:
		args := []string{pickOwner(), pick(next, []string{"", "5", "4000000000000100"})}
		if next(2) > 0 {
			args = append(args, pickOwner(), pick(next, ttls), "again", pickDeadline())
			args = append(args, pickQueueArgs()...)
		}
		p.run("release", keys, both(args...))
	case 3:
		args := both(pickOwner(), pick(next, ttls), pickOwner(), pick(next, ttls), pickOwner(), pick(next, ttls))
		p.run("renew", append([]string{lock}, locks...), args)
	case 4:
		p.run("raise", []string{lock, counter}, both(pickOwner(), pick(next, seenFences)))
	case 5:
		var args [2][]string
		for i := range args {
			args[i] = []string{p.fences[i][lock]}
		}
		if args[0][0] == "" || args[1][0] == "" || next(3) == 0 {
			args = both("5")
		}
		p.run("break", keys, args)
	case 7:
		if next(2) == 0 {
			p.run("state", locks, both())
			return
		}
		maxWaiters := pick(next, []string{"0", "1", "2", "100"})
		p.run("line", []string{lock, queue, waiters, "other", "other:line", "other:places"}, both(maxWaiters))
	case 8:
		value := pick(next, values)
		if next(2) == 0 {
			p.set(lock, value)
			return
		}
		p.do(func(m *lockkeepertest.Memory) { m.Set(lock, value, 100*time.Second) }, "SET", lock, value, "PX", "100000")
	case 9:
		p.set(counter, pick(next, counters))
	case 10:
		key := pick(next, keys)
		switch wrong := pick(next, []string{queue, waiters}); next(6) {
		case 0:
			p.set(wrong, "something else")
		case 1:
			p.setWrongType(lock)
		default:
			p.del(key)
		}
	}
}

// setWrongType turns a lock's key into a hash or a sorted set, as another program might. It does so by using the key
// for the wait queue of another lock.
func (p *pair) setWrongType(lock string) {
	p.t.Helper()
	keys := []string{"other", "other:fence", lock, "other:places"}
	if len(p.log)%2 == 0 {
		keys = []string{"other", "other:fence", "other:line", lock}
	}
	p.del(lock)
	p.set("other", "x")
	p.run("acquire", keys, both(acquireArgs("lk1:z:", subscribed)...))
}

func randomBytes(rng *rand.Rand, n int) []byte {
	data := make([]byte, n)
	for i := range data {
		data[i] = byte(rng.Uint32())
	}
	return data
}

func TestScriptsAgreeInMemory(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	redis := newReusedServer(t)
	seeds := 40 // make fuzz plays more
	if testing.Short() {
		seeds = 10
	}

	for _, seed := range testcost.Seeds(t, seeds) {
		newPair(t, redis).play(randomBytes(rand.New(rand.NewPCG(seed, 7)), 250))
	}
}

// Scripts read a wait queue in chunks. The live waiter is just before or just after the end of each chunk.
func TestLongQueuesAgreeInMemory(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const scanLimit = 1024 // the most waiters that one script reads
	redis := newReusedServer(t)

	for _, dead := range []int{1, 2, 63, 64, 65, scanLimit - 1, scanLimit} {
		t.Run(fmt.Sprintf("release with %d dead waiters", dead), func(t *testing.T) {
			p := newPair(t, redis)
			p.fillQueue(dead)

			p.run("release", queueKeys, both(firstHolder, ""))

			if dead < scanLimit {
				p.assertHolder("a.1", 0)
			} else {
				p.assertHolder("", 1)
			}
			p.compareKeys()
			p.compareMessages()
		})
	}

	// Once the lock has expired, the next client that polls acquires it, even from the end of the queue.
	for _, dead := range []int{scanLimit, scanLimit + 1} {
		t.Run(fmt.Sprintf("expiry with %d dead waiters", dead), func(t *testing.T) {
			p := newPair(t, redis)
			p.fillQueue(dead)
			p.del(queueKeys[0])

			p.run("acquire", queueKeys, both(acquireArgs("lk1:a.1:", subscribed)...))

			p.assertHolder("a.1", dead-scanLimit)
			p.compareKeys()
			p.compareMessages()
		})
	}
}

const firstHolder = "lk1:h.1:"

var queueKeys = []string{"lock:1", "{lock:1}:lk-fence", "{lock:1}:lk-line", "{lock:1}:lk-places"}

// fillQueue acquires a lock, and queues dead waiters followed by a live one. No dead waiter has a subscription, and
// half of them have also expired.
func (p *pair) fillQueue(dead int) {
	p.t.Helper()
	p.run("acquire", queueKeys, both(acquireArgs(firstHolder)...))
	for i := range dead {
		position := subscribed
		if i%2 == 0 {
			position = expiring
		}
		p.run("acquire", queueKeys, both(acquireArgs(fmt.Sprintf("lk1:gone.%d:", i), position)...))
	}
	p.run("acquire", queueKeys, both(acquireArgs("lk1:a.1:", subscribed)...))
	p.compareKeys()
}

// releaseWithWaiter releases a lock whose only waiter has no subscription on this server.
func (rr *realRedis) releaseWithWaiter(waiter string) {
	rr.t.Helper()
	for _, args := range [][]string{acquireArgs(firstHolder), acquireArgs(waiter, subscribed)} {
		_, err := eval(rr.t.Context(), rr.conn, "acquire", queueKeys, args)
		require.NoError(rr.t, err)
	}

	reply, err := eval(rr.t.Context(), rr.conn, "release", queueKeys, []string{firstHolder, ""})
	assert.NoError(rr.t, err)
	assert.Equal[any](rr.t, reply, int64(1))
}

// The model has no ACLs, so this test runs only on a real server.
func TestHandoffSkipsUnsubscribedWaiterOnlyIfPermittedToCheck(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		aclRule     string
		wantHandoff bool
	}{
		"all permissions": {aclRule: "+pubsub"},
		"without NUMSUB":  {aclRule: "-" + redistest.ACLName(t, "pubsub|numsub"), wantHandoff: true},
		"without INFO":    {aclRule: "-info", wantHandoff: true},
		"without PUBLISH": {aclRule: "-publish"},
	} {
		t.Run(name, func(t *testing.T) {
			s := startRedis(t)
			s.Do(t, "ACL", "SETUSER", "default", tt.aclRule)

			s.releaseWithWaiter("lk1:gone.1:")

			if tt.wantHandoff {
				assert.Equal(t, s.value(queueKeys[0]).Owner, "gone.1")
			} else {
				assert.Equal(t, s.Do(t, "GET", queueKeys[0]), nil)
			}
		})
	}
}

// Scripts on Redis Software and Redis Cloud can't call INFO, and the error texts differ. A waiter without a
// subscription on this server then still receives the lock, because it may be subscribed elsewhere.
// https://redis.io/docs/latest/operate/rs/references/compatibility/commands/server/
func TestHandoffWorksWithoutInfoCommand(t *testing.T) {
	t.Parallel()
	s := startRedis(t, redistest.Args("--rename-command", "INFO", ""))

	s.releaseWithWaiter("lk1:far.1:")

	assert.Equal(t, s.value(queueKeys[0]).Owner, "far.1")
}

func FuzzScripts(f *testing.F) {
	redis := newReusedServer(f)
	rng := rand.New(rand.NewPCG(1, 2))
	for range 10 {
		f.Add(randomBytes(rng, 80))
	}

	f.Fuzz(func(t *testing.T, moves []byte) {
		newPair(t, redis).play(moves[:min(len(moves), 300)])
	})
}
