package source

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The methods by which a server reports changes.
const (
	Notifications = "notifications"
	Tracking      = "tracking"
)

// The channel prefixes for keyspace notifications. They are followed by the database number, "__:", and the key
// or the event: https://redis.io/docs/latest/develop/pubsub/keyspace-notifications/
const (
	keyspaceChannels = "__keyspace@"
	keyeventChannels = "__keyevent@"
)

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

// A listener subscribes to one primary. A subscription can stop delivering without an error: notifications get disabled,
// the network drops it, or the server is replaced. To detect that, the listener writes a probe key and waits for its event.
type listener struct {
	feed     *Feed
	watcher  lockkeeper.Watcher
	probeKey string
	live     chan<- Coverage // receives one value, after the first successful probe
	isLive   bool            // that value has been sent

	missesExpiredFields bool // no available method reports expired hash fields, so probes tolerate that

	probeState probeState
}

// listen subscribes using the first method that the server supports, and returns the error that ends the subscription.
// Notifications that omit expired hash fields are the last resort.
func (l *listener) listen(ctx context.Context) error {
	var notificationsErr, trackingErr error
	watches := l.watches()
	for i, w := range watches {
		err := l.listenBy(ctx, w)
		switch {
		case l.isLive: // the method worked until now
			return err
		case err == errExpiriesOff:
			return l.listenWithFallback(ctx, watches[i+1:], w)
		case !isUnsupported(err):
			return err
		case methodOf(w) == Tracking:
			trackingErr = err
		default:
			notificationsErr = err
		}
	}
	return fmt.Errorf("%v; CLIENT TRACKING failed: %v", notificationsErr, trackingErr)
}

// listenWithFallback uses the first of the preferred subscriptions that works. If all fail, for whatever reason, it settles
// for fallback, which omits expired hash fields.
func (l *listener) listenWithFallback(ctx context.Context, preferred []lockkeeper.Watch, fallback lockkeeper.Watch) error {
	for _, w := range preferred {
		err := l.listenBy(ctx, w)
		if l.isLive {
			return err
		}
	}
	l.missesExpiredFields = true
	return l.listenBy(ctx, fallback)
}

func methodOf(w lockkeeper.Watch) string {
	if w.Prefixes != nil {
		return Tracking
	}
	return Notifications
}

// isUnsupported reports whether err means that a method is unavailable to this user. Other errors may be transient.
func isUnsupported(err error) bool {
	if err == errNotificationsOff {
		return true
	}
	var reply *lockkeeper.ReplyError
	if !errors.As(err, &reply) {
		return false
	}
	return reply.Code == "ERR" || script.Denied(reply.Message)
}

// watches returns the possible subscriptions in order of preference: notifications by key, notifications by event,
// which the server can't filter, and tracking.
func (l *listener) watches() []lockkeeper.Watch {
	probe := script.EscapeGlob(l.probeKey)
	byKey := []string{probe, keyspaceChannels + "*__:" + probe}
	prefixes := []string{l.probeKey}
	for _, m := range l.feed.Mappers {
		byKey = append(byKey, keyspaceChannels+"*__:"+globOf([]*rows.Pattern{m.Keys}))
		prefixes = append(prefixes, m.Keys.Literals[0])
	}
	return []lockkeeper.Watch{
		{Key: l.probeKey, Patterns: byKey},
		{Key: l.probeKey, Patterns: []string{probe, keyeventChannels + "*"}},
		{Key: l.probeKey, Prefixes: dropOverlapping(prefixes)},
	}
}

// dropOverlapping removes, in place, each prefix that begins with another one, because CLIENT TRACKING rejects those.
func dropOverlapping(prefixes []string) []string {
	slices.Sort(prefixes)
	distinct := prefixes[:1]
	for _, prefix := range prefixes {
		if !strings.HasPrefix(prefix, distinct[len(distinct)-1]) {
			distinct = append(distinct, prefix)
		}
	}
	return distinct
}

// listenBy subscribes, and probes the subscription until something fails.
func (l *listener) listenBy(ctx context.Context, w lockkeeper.Watch) error {
	// This request makes a cluster client refresh which primary owns the key.
	if _, err := l.feed.Redis.Eval(ctx, probeScript, []string{l.probeKey}, ""); err != nil {
		return err
	}
	var watch sync.WaitGroup
	defer watch.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	ready := make(chan struct{})
	onReady := func() { close(ready) }
	watch.Go(func() {
		err := script.Catch(func() error { return l.watcher.Watch(ctx, w, onReady, l.receive) })
		select {
		case <-ready:
			err = fmt.Errorf("the subscription has ended: %w", err)
		default:
		}
		cancel(err)
	})
	err := l.probeUntilFailure(ctx, ready, methodOf(w))
	if ctx.Err() != nil { // err is only a consequence of the cancellation
		return context.Cause(ctx)
	}
	return err
}

// probeUntilFailure waits until the subscription is ready, then probes it every probeInterval.
func (l *listener) probeUntilFailure(ctx context.Context, ready <-chan struct{}, method string) error {
	if err := await(ctx, ready, "the server did not confirm the subscription"); err != nil {
		return err
	}
	for {
		if err := l.probe(ctx, method); err != nil {
			return err
		}
		if !l.isLive {
			l.live <- Coverage{Method: method, MissesExpiredFields: l.missesExpiredFields}
			l.isLive = true
		}
		if err := backoff.Sleep(ctx, probeInterval, nil); err != nil {
			return err
		}
	}
}

// await waits up to RequestTimeout for done to be closed.
func await(ctx context.Context, done <-chan struct{}, timeoutMessage string) error {
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(RequestTimeout):
		return fmt.Errorf("%s within %s", timeoutMessage, RequestTimeout)
	}
}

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
	for _, event := range append(commands, "del") {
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
	if !missedExpiry && l.missesExpiredFields { // the reported Coverage is out of date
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

// parseMessage returns the key that a message is about. Only keyspace notifications have an event.
//
//	Channel                  Payload   Kind
//	__keyspace@0__:player:7  hset      notification by key
//	__keyevent@0__:hset      player:7  notification by event
func (l *listener) parseMessage(channel, payload string) (key, event string) {
	_, name, _ := strings.Cut(channel, "__:")
	switch {
	case channel == l.probeKey: // a probe's token
		return channel, ""
	case strings.HasPrefix(channel, keyspaceChannels):
		return name, payload
	case strings.HasPrefix(channel, keyeventChannels):
		return payload, name
	default: // a tracking invalidation
		return payload, ""
	}
}

// receive handles a message from the subscription.
func (l *listener) receive(channel, payload string) {
	key, event := l.parseMessage(channel, payload)
	if key != l.probeKey {
		l.feed.OnKey(key)
		return
	}
	l.probeState.record(event, payload)
}
