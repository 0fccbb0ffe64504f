package source

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file defines what a listener can subscribe to, and decodes the resulting messages. Besides the mapped
// keys, every subscription covers the probe key, which the listener writes to test it (see probe.go).
// The probe key is also each Watch.Key, which selects the server: the primary that owns that Redis key.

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

// watches returns the possible subscriptions in order of preference.
func (l *listener) watches() []lockkeeper.Watch {
	return []lockkeeper.Watch{l.keyspaceWatch(), l.keyeventWatch(), l.trackingWatch()}
}

// keyspaceWatch selects notifications by key, with channel patterns such as __keyspace@*__:player:*.
func (l *listener) keyspaceWatch() lockkeeper.Watch {
	const anyDatabase = keyspaceChannels + "*__:"

	channels := []string{l.tokenChannel(), anyDatabase + script.EscapeGlob(l.probeKey)}
	for _, mapper := range l.feed.Mappers {
		glob := globOf([]*rows.Pattern{mapper.Keys})
		channels = append(channels, anyDatabase+glob)
	}
	return lockkeeper.Watch{Key: l.probeKey, Patterns: channels}
}

// keyeventWatch selects notifications by event, which the server can't filter by key.
func (l *listener) keyeventWatch() lockkeeper.Watch {
	channels := []string{l.tokenChannel(), keyeventChannels + "*"}
	return lockkeeper.Watch{Key: l.probeKey, Patterns: channels}
}

// tokenChannel returns the pattern for the channel on which a probe publishes a token after its writes. The
// channel has the same name as the probe key.
func (l *listener) tokenChannel() string { return script.EscapeGlob(l.probeKey) }

// trackingWatch selects CLIENT TRACKING of key prefixes, such as "player:".
func (l *listener) trackingWatch() lockkeeper.Watch {
	prefixes := []string{l.probeKey}
	if optional := l.feed.Optional; optional != nil {
		prefixes = append(prefixes, optional.Prefixes...)
	}
	for _, mapper := range l.feed.Mappers {
		prefixes = append(prefixes, leadingLiteral(mapper.Keys))
	}
	return lockkeeper.Watch{Key: l.probeKey, Prefixes: dropOverlapping(prefixes)}
}

// dropOverlapping removes each prefix that begins with another one, because CLIENT TRACKING rejects those. Of
// "user:" and "user:stats:", it keeps "user:". It sorts its argument.
func dropOverlapping(prefixes []string) []string {
	slices.Sort(prefixes)

	kept := []string{prefixes[0]}
	for _, prefix := range prefixes[1:] {
		previous := kept[len(kept)-1]
		if !strings.HasPrefix(prefix, previous) {
			kept = append(kept, prefix)
		}
	}
	return kept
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
	if event == "keymiss" { // not a change, and checking the key would cause another miss
		return
	}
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
