package source

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// The methods by which a server reports changes: keyspace notifications, or CLIENT TRACKING of key prefixes.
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

// watches returns the possible subscriptions in order of preference: notifications by key, notifications by event,
// which the server can't filter, and tracking.
func (l *listener) watches() []lockkeeper.Watch {
	// The probe key is also the name of a channel, on which a probe publishes a token after its writes.
	probe := script.EscapeGlob(l.probeKey)
	byKey := []string{probe, keyspaceChannels + "*__:" + probe}
	prefixes := []string{l.probeKey}
	for _, m := range l.feed.Mappers {
		byKey = append(byKey, keyspaceChannels+"*__:"+globOf([]*rows.Pattern{m.Keys}))
		prefixes = append(prefixes, m.Keys.Literals[0]) // the text before the first placeholder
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

func methodOf(w lockkeeper.Watch) string {
	if w.Prefixes != nil {
		return Tracking
	}
	return Notifications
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
