package route

import (
	"regexp"
	"strings"
)

var (
	// longSegment matches a part of a Redis key that is long enough for an unguessable token.
	longSegment = regexp.MustCompile(`[^:]{16,}`)

	// plainWords matches a name such as notification_settings.
	plainWords = regexp.MustCompile(`^[a-z_.-]+$`)
)

// HideTokens returns a Redis key as an example for a report, with * in place of each part that may be a secret, such as
// a session ID. The mapping's own prefix stays.
func (r *Route) HideTokens(key string) string { return HideTokens(key, r.keyPrefix()) }

// HideTokens is Route.HideTokens for a key that has no mapping yet.
func HideTokens(key, keyPrefix string) string {
	rest := strings.TrimPrefix(key, keyPrefix)
	prefix := strings.TrimSuffix(key, rest)
	return prefix + longSegment.ReplaceAllStringFunc(rest, func(segment string) string {
		if plainWords.MatchString(segment) {
			return segment
		}
		return "*"
	})
}

// HideTokensIn is like HideTokens for a message about the key, which may quote its ID.
func (r *Route) HideTokensIn(message, key string) string {
	for _, segment := range longSegment.FindAllString(strings.TrimPrefix(key, r.keyPrefix()), -1) {
		if !plainWords.MatchString(segment) {
			message = strings.ReplaceAll(message, segment, "*")
		}
	}
	return message
}
