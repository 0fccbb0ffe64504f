package lockproto

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// State reads the holders of several locks. It runs lua/state.lua.
type State struct{ LockKeys []string }

// Encode returns the request. ReadState reads its reply.
func (s State) Encode() Request { return Request{Script: stateScript, Keys: s.LockKeys} }

// A LockState is the content of a lock's Redis key.
type LockState struct {
	IsHeld bool
	Value  string        // "" if the key is not a string
	Left   time.Duration // negative for a key without a TTL
}

// A StateReply is the decoded reply to State.
type StateReply struct {
	pairs []any // the value of each lock, and its time left
}

// ReadState reads the reply to a State of count locks.
func ReadState(reply any, count int) (StateReply, error) {
	v, _ := reply.([]any)
	if len(v) != 1+2*count {
		return StateReply{}, unexpected(reply)
	}

	return StateReply{v[1:]}, nil
}

// Lock returns the state of one lock.
func (r StateReply) Lock(i int) LockState { return readLockState(r.pairs[2*i], r.pairs[2*i+1]) }

func readLockState(value, left any) LockState {
	text, isHeld := value.(string)
	if !isHeld {
		return LockState{}
	}

	return LockState{IsHeld: true, Value: text, Left: readMillis(left)}
}

// InspectQueue reads the holder and the first waiters of several locks. It runs lua/line.lua.
type InspectQueue struct {
	LockKeys   []string
	MaxWaiters int
}

// Encode returns the request. ReadInspectQueue reads its reply.
func (l InspectQueue) Encode() Request {
	keys := make([]string, 0, 3*len(l.LockKeys))
	for _, key := range l.LockKeys {
		k := KeysOf(key)
		keys = append(keys, key, k.all[queueKey], k.all[waitersKey])
	}

	return Request{inspectQueueScript, keys, []string{strconv.Itoa(l.MaxWaiters)}}
}

// A QueueState describes a lock and its wait queue.
type QueueState struct {
	Lock    LockState
	At      time.Time // by the server's clock
	Length  int
	Waiters []Waiter
}

// A Waiter is an entry in a wait queue.
type Waiter struct {
	Owner string // without "lk1:" and the colon
	Label string // "" if the waiter's record is missing
	Since time.Time
	Left  time.Duration // until its queue position expires
}

// ReadInspectQueue reads the reply to an InspectQueue of count locks.
func ReadInspectQueue(reply any, count int) ([]QueueState, error) {
	v, _ := reply.([]any)
	if len(v) != 1+count {
		return nil, unexpected(reply)
	}

	nowMicros := script.Number(v[0])
	queues := make([]QueueState, count)
	for i := range queues {
		lock, _ := v[1+i].([]any)
		if len(lock) < 3 || len(lock)%3 != 0 {
			return nil, unexpected(reply)
		}

		queues[i] = QueueState{Lock: readLockState(lock[0], lock[1]), At: time.UnixMicro(nowMicros), Length: int(script.Number(lock[2]))}
		queues[i].Waiters = make([]Waiter, 0, len(lock)/3-1)
		for record := range slices.Chunk(lock[3:], 3) {
			queues[i].Waiters = append(queues[i].Waiters, readWaiter(record, nowMicros))
		}
	}

	return queues, nil
}

// readWaiter parses {owner, since, record}. lua/queue.lua stores the record as EXPIRY:TTL:LENGTH:CHANNEL followed by the
// label, where LENGTH is the length of CHANNEL.
func readWaiter(v []any, nowMicros int64) Waiter {
	owner, _ := v[0].(string)
	w := Waiter{Owner: owner, Since: time.UnixMicro(script.Number(v[1]))}
	record, _ := v[2].(string)
	part := strings.SplitN(record, ":", 4)
	if len(part) != 4 {
		return w
	}

	if n := script.Number(part[2]); n >= 0 && n <= int64(len(part[3])) {
		w.Label = part[3][n:]
	}

	w.Left = max(0, time.Duration(script.Number(part[0])-nowMicros)*time.Microsecond)
	return w
}

// Holders lists the holders of a semaphore or shared lock. It runs lua/holders.lua.
type Holders struct {
	LockKey    string
	MaxHolders int
}

// Encode returns the request. ReadHolders reads its reply.
func (h Holders) Encode() Request {
	keys := KeysOf(h.LockKey).ForSharer()
	return Request{holdersScript, keys.appendHoldKeys(nil), []string{strconv.Itoa(h.MaxHolders)}}
}

// A GroupHolder is one of the holders of a semaphore or shared lock.
type GroupHolder struct {
	Value string // the value that the lock key would have with only this holder
	Slot  int
	Left  time.Duration // negative if the hold has expired
}

// ReadHolders reads the reply to Holders.
func ReadHolders(reply any) ([]GroupHolder, error) {
	texts := script.Texts(reply)
	if len(texts)%2 != 1 {
		return nil, unexpected(reply)
	}

	now := time.UnixMicro(script.Number(texts[0])).Truncate(time.Millisecond)
	holders := make([]GroupHolder, 0, len(texts)/2)
	for pair := range slices.Chunk(texts[1:], 2) {
		owner, hold := pair[0], pair[1]
		end, rest, _ := strings.Cut(hold, ":")
		slot, rest, _ := strings.Cut(rest, ":")
		holders = append(holders, GroupHolder{
			Value: script.ValueMark + owner + ":" + rest,
			Slot:  int(script.Number(slot)),
			Left:  time.UnixMilli(script.Number(end)).Sub(now),
		})
	}

	return holders, nil
}
