package config

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule"
)

// Cron accepts more expressions than schedule.Cron does, including many that are probably mistakes. This file rewrites
// them as equivalent standard expressions, and adds a note where the meaning is surprising.

// A timeField describes one of the five fields of a cron expression.
type timeField struct {
	index    int
	name     string
	min, max int
	names    []string // symbolic values, starting at min
}

var timeFields = [5]timeField{
	{0, "minute", 0, 59, nil},
	{1, "hour", 0, 23, nil},
	{2, "day of the month", 1, 31, nil},
	{3, "month", 1, 12, strings.Fields("jan feb mar apr may jun jul aug sep oct nov dec")},
	{4, "day of the week", 0, 7, strings.Fields("sun mon tue wed thu fri sat")},
}

// readTimes parses an entry's time fields. It returns nil if they are invalid or never match. nextWord is the word
// after the fields, and seed determines the values picked from random ranges.
func (r *crontabReader) readTimes(written []string, nextWord, seed string) schedule.When {
	err := checkCron(written)
	if err == nil {
		return r.newTicks(written)
	}

	if len(written) == 1 {
		r.failLine("%s", err)
		return nil
	}

	times := slices.Clone(written)
	for i, f := range timeFields {
		if f.check(times[i]) == nil {
			continue
		}

		var ok bool
		if times[i], ok = r.rewriteField(f, times[i], seed); !ok {
			exists := func() bool { return r.Machine.HasUser(nextWord) || r.Machine.HasProgram(nextWord, r.env) }
			if !r.checkFieldCount(nextWord, exists) { // a leading seconds field shifts all the others
				return nil
			}

			_, reason, _ := strings.Cut(f.check(written[i]).Error(), f.name+" ")
			if strings.Contains(written[i], "~") {
				reason = fmt.Sprintf("%q: a random range must be ascending, within %d~%d, and without a step", written[i], f.min, f.max)
			}

			r.failField(i, "cron %q: %s %s", strings.Join(written, " "), f.name, reason)
			return nil
		}
	}

	if written[2][0] != '*' && written[4][0] != '*' && times[2]+times[4] != "" { // either day field may match
		times[2], times[4] = cmp.Or(times[2], "*"), cmp.Or(times[4], "*")
	}

	if checkCron(times) != nil { // a field is empty, or no month has such a day
		r.skip("no date and time matches %q, so cron never runs this line", strings.Join(written, " "))
		return nil
	}

	return r.newTicks(times)
}

// newTicks returns the scheduled times of a valid expression, and adds notes where they differ from cron's.
func (r *crontabReader) newTicks(times []string) schedule.When {
	if len(times) == len(timeFields) {
		r.noteSundayRange(times[4])
		r.noteClockChange(times)
	}

	return schedule.Cron(strings.Join(times, " "), r.Location)
}

// checkCron validates an expression with schedule.Cron. Cron doesn't support L and #, so it also rejects those and
// removes them from the suggestions in error messages.
func checkCron(times []string) error {
	for i := 2; i < len(times); i += 2 { // day of the month and day of the week
		if strings.ContainsAny(times[i], "Ll#") {
			return fmt.Errorf("%s %q: crontabs don't support L or #; use a schedule file for L (last day of the month) or TUE#2", timeFields[i].name, times[i])
		}
	}

	err := runnable(schedule.Job{When: schedule.Cron(strings.Join(times, " "), time.UTC)}).Check()
	if err == nil {
		return nil
	}

	cause := errors.Unwrap(flattenErrors(err)[0]) // without the name of the job
	return errors.New(beyondCron.ReplaceAllString(cause.Error(), "$1"))
}

// beyondCron matches the part of an error message that suggests syntax that crontabs don't support.
var beyondCron = regexp.MustCompile(`(ranges and steps),.*`)

// check validates text as the value of this field.
func (f timeField) check(text string) error {
	times := []string{"*", "*", "*", "*", "*"}
	times[f.index] = text
	return checkCron(times)
}

var (
	// randomItem matches one of cronie's random ranges at the start of a list.
	randomItem = regexp.MustCompile(`^([[:alnum:]]*)~([[:alnum:]]*)(?:,|$)`)

	// plainItem matches the first item of a list: *, a value or a range, with an optional step.
	plainItem = regexp.MustCompile(`^(?:\*|([[:alnum:]]+)(?:-([[:alnum:]]*))?)(?:/([[:alnum:]]*))?`)
)

// rewriteField converts a list to schedule.Cron syntax, or to "" if it matches no value. ok is false if cron rejects
// the list.
func (r *crontabReader) rewriteField(f timeField, list, seed string) (standard string, ok bool) {
	var items []string
	for rest, hasMore := list, true; hasMore; {
		var item string
		if part := randomItem.FindStringSubmatch(rest); part != nil {
			item, ok = f.pickRandom(part[1], part[2], seed+rest)
			rest, hasMore = rest[len(part[0]):], strings.HasSuffix(part[0], ",")
		} else if part = plainItem.FindStringSubmatch(rest); part != nil {
			item, ok = r.rewriteItem(f, part, rest == list)
			rest, hasMore = strings.CutPrefix(rest[len(part[0]):], ",")
			if ok = ok && (hasMore || !strings.Contains(rest, "~")); ok && !hasMore && rest != "" {
				r.note("%s %q: %q is ignored, as in Debian's cron; cronie rejects it", f.name, list, rest)
			}
		} else {
			ok = false
		}

		if !ok {
			return "", false
		}

		if item != "" {
			items = append(items, item)
		}
	}

	return strings.Join(items, ","), true
}

// pickRandom picks a value from a range whose bounds are optional. The choice is deterministic, so all hosts agree.
func (f timeField) pickRandom(fromText, toText, seed string) (value string, ok bool) {
	from, to := f.min, f.max
	if fromText != "" {
		from = f.parseValue(fromText)
	}

	if toText != "" {
		to = f.parseValue(toText)
	}

	if from < f.min || to > f.max || from > to {
		return "", false
	}

	sum := sha256.Sum256([]byte(f.name + seed))
	return strconv.Itoa(from + int(binary.BigEndian.Uint32(sum[:])%uint32(to-from+1))), true
}

// rewriteItem converts a plainItem match to schedule.Cron syntax, or to "" if it matches no value. A * is preserved
// only at the start of a field, where it affects day matching and daylight saving time. Elsewhere it becomes a range.
func (r *crontabReader) rewriteItem(f timeField, part []string, isFirst bool) (standard string, ok bool) {
	item, isStar := part[0], part[1] == ""
	isRange, hasStep := strings.Contains(item, "-"), strings.Contains(item, "/")
	if !isStar && f.check(item) == nil {
		return item, true
	}

	from, to, step := f.min, f.max, 1
	if !isStar {
		from, to = f.parseValue(part[1]), f.parseValue(part[2])
	}

	if hasStep {
		step = timeField{}.parseValue(part[3])
	}

	switch {
	case (!isStar && !isRange) || from < 0 || to < 0 || step < 1:
		return "", false
	case from > to:
		r.note("%s %q: cron treats a descending range as empty; to wrap around, use two ranges", f.name, item)
		return "", true
	}

	to -= (to - from) % step
	if from < f.min || to > f.max {
		return "", false
	}

	if size := f.max - f.min + 1; step > size {
		r.note("%s %q: a step does not carry over to the next field, so this means only %d, as in cron", f.name, item, from)
		step = size
	}

	if isStar && isFirst {
		return fmt.Sprintf("*/%d", step), true
	}

	return fmt.Sprintf("%d-%d/%d", from, to, step), true
}

// parseValue parses a number, month name or day name. It returns -1 if text is invalid.
func (f timeField) parseValue(text string) int {
	if i := slices.Index(f.names, strings.ToLower(text)); i >= 0 {
		return f.min + i
	}

	if n, err := strconv.ParseUint(text, 10, 31); err == nil {
		return int(n)
	}

	return -1
}

// noteSundayRange adds a note for a range such as FRI-SUN, which Debian's cron and cronie interpret differently.
func (r *crontabReader) noteSundayRange(weekdays string) {
	f := timeFields[4]
	for item := range strings.SplitSeq(weekdays, ",") {
		if part := plainItem.FindStringSubmatch(item); part != nil && f.parseValue(part[1]) > 0 && f.parseValue(part[2]) == 0 {
			r.note("%s %q: this range ends on Sunday here, but Debian's cron treats it as empty; use 7 for Sunday", f.name, item)
		}
	}
}

// noteClockChange adds a note for an entry such as "*/5 2 * * *" if a clock change skips or repeats its hour within the
// next year. Cron follows elapsed time if either the minute or the hour begins with *, whereas schedule.Cron considers
// only the hour.
func (r *crontabReader) noteClockChange(times []string) {
	if times[0][0] != '*' || times[1][0] == '*' {
		return
	}

	hours := schedule.Cron("* "+times[1]+" * * *", time.UTC) // local times, written as UTC
	at := time.Now().In(r.Location)
	for limit := at.AddDate(1, 0, 0); ; {
		_, end := at.ZoneBounds()
		if end.IsZero() || end.After(limit) {
			return
		}

		if !end.After(at) { // ZoneBounds may not advance on the last day of a leap year
			at = at.Add(24 * time.Hour)
			continue
		}

		_, before := at.Zone()
		at = end
		_, after := at.Zone()
		from, to := time.Unix(at.Unix()+int64(min(before, after)), 0), time.Unix(at.Unix()+int64(max(before, after)), 0)
		if hours.Next(from.Add(-time.Second)).Before(to) {
			r.note("when the clocks change, this line runs once for a skipped hour, and doesn't run again in a repeated hour; cron omits the skipped hour and runs the repeated hour twice")
			return
		}
	}
}
