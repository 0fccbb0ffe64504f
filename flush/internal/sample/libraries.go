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
	{"Celery", regexp.MustCompile(`_kombu\.binding\.|celery-task(set)?-meta-|(^|:)(celery(\x06\x16\d)?|unacked(_index|_mutex)?)$`), []string{"body", "properties", "delivery_tag"}},
	{"Bull", regexp.MustCompile(`(^|:)\{?bull(mq)?\}?:[^:\d][^:]*:`), nil},
	{"Sidekiq", regexp.MustCompile(`(^|:)sidekiq:|^queues$|^stat:(processed|failed)(:[\d-]+)?$`), []string{"class", "jid"}},
	{"Resque", regexp.MustCompile(`(^|:)resque:`), nil},
	{"RQ", regexp.MustCompile(`(^|:)rq:(queues?|job|workers?|wip|finished|failed|deferred|scheduled|canceled|results|executions?)(:|$)`), nil},
	{"Laravel's queues", regexp.MustCompile(`queues:[^:]+:(notify|delayed|reserved)$|_horizon:`), []string{"job", "maxTries"}},
	{"asynq", regexp.MustCompile(`(^|:)asynq:`), nil},
	{"a session store", regexp.MustCompile(`spring:session:|django\.contrib\.sessions|PHPREDIS_SESSION:|(^|:)(rack:session|_session_id|session:2:):`), []string{"cookie", "originalMaxAge"}},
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

func (l library) owns(k Key) bool {
	return l.keys.MatchString(k.Name) || slices.ContainsFunc(lists.Head(k.Pairs, 2), l.isMessage)
}

func (l library) isMessage(text string) bool {
	if l.members == nil || !strings.HasPrefix(text, "{") {
		return false
	}
	return lists.Every(l.members, func(name string) bool { return strings.Contains(text, `"`+name+`":`) })
}
