package source

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A probe tests a subscription end to end: a script writes the probe key, and the listener waits for the resulting messages.
// With tracking, one invalidation is enough. With notifications, the script finally publishes a random token, so any event
// that has not arrived before the token is disabled.

var probeScript = loadScript("probe")

// probeCommands maps each key type to a command that writes it. The notification has the same name as the command.
var probeCommands = map[string]string{
	rows.String: "set", rows.Hash: "hset", rows.Set: "sadd", rows.SortedSet: "zadd", rows.List: "rpush", rows.Stream: "xadd",
}

var (
	errNotificationsOff = errors.New("keyspace notifications are off, either entirely or for a mapped key type")
	errExpiriesOff      = errors.New("keyspace notifications do not include expired hash fields")
	errExpiriesOn       = errors.New("keyspace notifications now include expired hash fields")
)

// probe writes the probe key and checks that the subscription reports it.
func (l *listener) probe(ctx context.Context, method string) error {
	if method == Tracking {
		_, err := l.sendProbe(ctx, noToken, []string{"set"})
		return err
	}
	return l.probeNotifications(ctx)
}

// probeNotifications writes the probe key once per mapped key type, because notifications can be enabled per type.
func (l *listener) probeNotifications(ctx context.Context) error {
	var commands []string
	for _, m := range l.feed.Mappers {
		if command := probeCommands[m.Type]; !slices.Contains(commands, command) {
			commands = append(commands, command)
		}
	}
	reply, err := l.sendProbe(ctx, rand.Text(), commands)
	if err != nil {
		return err
	}
	for _, event := range append(commands, "del") { // the script deletes the key after each write
		if !l.probeState.hasEvent(event) {
			return errNotificationsOff
		}
	}
	// Valkey 9 reports expired hash fields only if "expired" events are enabled, so there the script also expires a hash.
	const hasExpiredAHash = 2 // the script's reply in that case
	missedExpiry := script.Number(reply) == hasExpiredAHash && !l.probeState.hasEvent("expired")
	if missedExpiry && !l.missesExpiredFields {
		return errExpiriesOff
	}
	if !missedExpiry && l.missesExpiredFields { // end the subscription, because the Coverage that it reported is out of date
		return errExpiriesOn
	}
	return nil
}

// sendProbe runs the commands on the probe key, waits for the probe's last message, and returns the script's reply.
func (l *listener) sendProbe(ctx context.Context, token string, commands []string) (any, error) {
	done := l.probeState.begin(token)
	reply, err := l.feed.Redis.Eval(ctx, probeScript, []string{l.probeKey}, append([]string{token}, commands...)...)
	if err != nil {
		return nil, err
	}
	if err := await(ctx, done, "the server did not report a test write"); err != nil {
		return nil, err
	}
	return reply, nil
}

// noToken is the token of a tracking probe, which ends at the first invalidation.
const noToken = ""

// A probeState collects the messages of a listener's latest probe. It is safe for concurrent use.
type probeState struct {
	mu        sync.Mutex
	isPending bool     // the probe's last message has not arrived yet
	token     string   // the payload of that message, or noToken
	events    []string // the notifications received for the probe key
	done      chan struct{}
}

// begin starts a new probe. The returned channel is closed when its last message arrives.
func (p *probeState) begin(token string) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isPending = true
	p.token = token
	p.events = nil
	p.done = make(chan struct{})
	return p.done
}

// record handles a message about the probe key. event is "" for a token or an invalidation.
func (p *probeState) record(event, payload string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.isPending { // another worker's probe
		return
	}
	if event != "" {
		p.events = append(p.events, event)
		return
	}
	if p.token == noToken || p.token == payload {
		p.isPending = false
		close(p.done)
	}
}

func (p *probeState) hasEvent(event string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.events, event)
}
