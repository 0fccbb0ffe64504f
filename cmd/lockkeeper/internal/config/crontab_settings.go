package config

import (
	"regexp"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/lockkeeper/lockkeeper/schedule"
)

// settingsComment matches a comment such as "# lockkeeper: name=report timeout=30m", but not one that is prose.
var settingsComment = regexp.MustCompile(`^[ \t]*#[ \t]*(?i:lockkeeper):[ \t]*(\w+[ \t]*=.*)`)

// ansibleMarker matches the comment by which Ansible's cron module finds an entry. It takes the next line for that entry,
// so a settings comment in between would be overwritten with a second copy.
var ansibleMarker = regexp.MustCompile(`^[ \t]*#Ansible:`)

// isFirstMarker reports whether the current line is an Ansible marker that directly follows r.above.
func (r *crontabReader) isFirstMarker() bool {
	return ansibleMarker.MatchString(r.line) && r.aboveNumber == r.number-1
}

// updateAbove makes the current line the one above the next. It looks past one Ansible marker, but no further up, because
// the name of an entry that is commented out would then pass to the next one.
func (r *crontabReader) updateAbove() {
	if !r.isFirstMarker() {
		r.above = r.line
		r.aboveNumber = r.number
	}
}

// readSettings applies the comment above an entry, and returns the name that it sets, or "".
func (r *crontabReader) readSettings(c *Command) (name string) {
	match := settingsComment.FindStringSubmatch(r.above)
	if match == nil {
		return ""
	}

	isSet := make(map[string]bool)
	rest := match[1]
	for rest != "" {
		column := utf8.RuneCountInString(strings.TrimSuffix(r.above, rest)) + 1
		var word string
		word, rest = cutField(rest)
		key, value, hasValue := strings.Cut(word, "=")
		at := &node{Kind: yaml.ScalarNode, Tag: "!!str", Value: value, Line: r.aboveNumber, Column: column}
		switch e := (entry{key, at, at}); {
		case !hasValue || strings.ContainsAny(value, `"',`):
			r.fail(at, "expected settings such as name=report timeout=30m, without quotes, commas or spaces around =")
			return name
		case isSet[key]:
			r.fail(at, "%s is set twice", key)
		case key == "name":
			name = r.text(e)
			r.tryJob(e, schedule.Job{Name: name})
		case key == "timeout":
			c.Timeout = r.duration(e, minRunDuration)
		case key == "catch_up":
			r.catchUp(c, e)
		default:
			r.fail(at, "unknown setting %q; use name, timeout or catch_up", key)
		}

		isSet[key] = true
	}

	r.limits(c, nil)
	return name
}

// entryStart matches the start of an entry, even if it is commented out.
var entryStart = regexp.MustCompile(`^[ \t#]*-?[\d*@~]`)

// noteStraySettings points out a settings comment above the current line that has no effect.
func (r *crontabReader) noteStraySettings() {
	if settingsComment.MatchString(r.above) && !entryStart.MatchString(r.line) && !r.isFirstMarker() {
		r.note("the lockkeeper: comment above this line is ignored; move it directly above its entry, or above the entry's #Ansible: line")
	}
}
