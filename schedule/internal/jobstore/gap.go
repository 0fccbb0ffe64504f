package jobstore

import "strings"

// A Gap is a period in which no tick has started, although a later one is done. See lua/gap.lua.
type Gap struct {
	After, Before Millis // both exclusive
}

func parseGap(text string) Gap {
	after, before, _ := strings.Cut(text, " ")
	if number(after) <= 0 || number(before) <= 0 {
		return Gap{}
	}

	return Gap{After: Millis(number(after)), Before: Millis(number(before))}
}

// Contains reports whether a tick is inside the gap.
func (g Gap) Contains(tick Millis) bool { return g.After < tick && tick < g.Before }

// IsNewer reports whether g is a later gap than other, or what is left of it after more ticks have started.
func (g Gap) IsNewer(other Gap) bool {
	return g.Before > other.Before || g.Before == other.Before && g.After > other.After
}

// arg formats the gap as a script argument.
func (g Gap) arg() string {
	if g == (Gap{}) {
		return ""
	}

	return g.After.arg() + " " + g.Before.arg()
}
