package draft

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// explainEmptySample explains why no Redis key matches.
func explainEmptySample(r *Request, s *sample.Sample) error {
	// s.Similar is a Redis key that would match but for some text around it, such as a client's prefix. s.Stray is one
	// that would match if placeholders matched colons.
	switch {
	case s.Similar.Key != "" && s.Similar.IsSerialized():
		return refuse("%s", s.Similar.Describe(r.Keys))
	case s.Similar.Key != "":
		wrapped := s.Similar.Wrap(r.Keys)
		if !r.keyPattern.isNamedByUser { // braces are literal in a glob, so nothing needs escaping
			wrapped = s.Similar.Prefix + r.Keys + s.Similar.Suffix
		}
		return refuse("%s", s.Similar.Describe(r.Keys)).suggest(r.Options, "", func(o *Options) { o.Keys = wrapped })
	case s.Stray != "":
		longer := sample.GlobOf(sample.FormOfKey(s.Stray)) // such as views:*:* for views:7:42
		cause := refuse("no Redis keys match %s, because * doesn't match a colon: for keys such as %s, use one * per segment, or {id*} for an ID that contains colons", quote(r.Keys), quote(s.Stray))
		if longer == r.Keys || !isGlob(longer) {
			return cause
		}
		return cause.suggest(r.Options, "", func(o *Options) { o.Keys = longer })
	}
	cause := refuse("no Redis keys match %s: check the pattern (* is the only wildcard); init needs existing keys to sample", quote(r.Keys))
	if s.TimedOut {
		cause = refuse("the scan timed out after %s without finding a match for %s: if the pattern is correct, copy some keys to a smaller Redis and run init there", sample.MaxSearch, quote(r.Keys))
	}
	return cause.suggest(r.Options, "you want to list the key patterns in this Redis", func(o *Options) { *o = Options{Command: o.Command} })
}
