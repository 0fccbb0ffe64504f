package sample

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A library is a message broker or session store whose Redis keys must not be consumed.
type library struct {
	name    string
	keys    *regexp.Regexp
	members []string // JSON member names that identify its messages, since a queue can have any name
}

var libraries = []library{
	{
		name: "Celery",
		keys: regexp.MustCompile(`_kombu\.binding\.|celery-task(set)?-meta-|` +
			`(^|:)(celery(\x06\x16\d)?|unacked(_index|_mutex)?)$`),
		members: []string{"body", "properties", "delivery_tag"},
	},
	{
		name: "Bull",
		keys: regexp.MustCompile(`(^|:)\{?bull(mq)?\}?:[^:\d][^:]*:`),
	},
	{
		name:    "Sidekiq",
		keys:    regexp.MustCompile(`(^|:)sidekiq:|^queues$|^stat:(processed|failed)(:[\d-]+)?$`),
		members: []string{"class", "jid"},
	},
	{
		name: "Resque",
		keys: regexp.MustCompile(`(^|:)resque:`),
	},
	{
		name: "RQ",
		keys: regexp.MustCompile(`(^|:)rq:(queues?|job|workers?|wip|finished|` +
			`failed|deferred|scheduled|canceled|results|executions?)(:|$)`),
	},
	{
		name:    "Laravel's queues",
		keys:    regexp.MustCompile(`queues:[^:]+:(notify|delayed|reserved)$|_horizon:`),
		members: []string{"job", "maxTries"},
	},
	{
		name: "asynq",
		keys: regexp.MustCompile(`(^|:)asynq:`),
	},
	{
		name: "a session store",
		keys: regexp.MustCompile(`spring:session:|django\.contrib\.sessions|PHPREDIS_SESSION:|` +
			`(^|:)(rack:session|_session_id|session:2:):`),
		members: []string{"cookie", "originalMaxAge"},
	},
}

// FindLibrary returns the name of the library to which one of the keys belongs, or "".
func FindLibrary(keys []Key) string {
	for _, l := range libraries {
		if slices.ContainsFunc(keys, l.owns) {
			return l.name
		}
	}
	return ""
}

// owns recognizes a Redis key by its name, or by its first element.
func (l library) owns(k Key) bool {
	firstPair := lists.Head(k.Pairs, 2)
	return l.keys.MatchString(k.Name) || slices.ContainsFunc(firstPair, l.isMessage)
}

// isMessage reports whether text looks like a JSON object with all the members of the library's messages.
func (l library) isMessage(text string) bool {
	if len(l.members) == 0 || !strings.HasPrefix(text, "{") {
		return false
	}
	return lists.Every(l.members, func(name string) bool { return strings.Contains(text, `"`+name+`":`) })
}
