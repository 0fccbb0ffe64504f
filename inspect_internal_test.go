package lockkeeper

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// foreignValues are values that other programs may store under a lock's key.
var foreignValues = []string{
	"", "1", "token", "lk1", "lk1:", "lk1::", "lk1:a", "lk1:a:b", "lk1:a:5", "lk1:a:5:6", "lk1:x:0:0:y",
	"lk1:x:0:5:y", "lk1:x:5:0:y", "lk1::5:6:y", "lk1:x:-5:6:y", "lk1:x:5:-6:y", "lk1:x:+5:6:y", "lk1:x:05:6:y",
	"lk1:x:5:06:y", "lk1:x:5e3:6:y", "lk1:x: 5:6:y", "lk1:x:99999999999999999999:6:y", "lk1:x:5:99999999999999999999:y",
	"lk2:x:5:6:y", "LK1:x:5:6:y", " lk1:x:5:6:y", "\x00", "lk1:x:5\n:6:y",
}

func TestParseHolderTreatsMalformedValueAsForeign(t *testing.T) {
	for _, value := range foreignValues {
		assert.Equal(t, parseHolder(value), Holder{Foreign: true}, value)
	}
}

func TestParseHolderPreservesAnyLabel(t *testing.T) {
	for _, label := range []string{"", "host/7", "a:b:c", ":", "line\nline", "\x00\xff", "lk1:x:5:6:y"} {
		want := Holder{Owner: "OWNER", Fence: 1796062911501180, Since: time.UnixMicro(1796062911501179), Label: label}
		assert.Equal(t, parseHolder("lk1:OWNER:1796062911501180:1796062911501179:"+label), want, label)
	}
}

func TestHolderString(t *testing.T) {
	for want, holder := range map[string]Holder{
		"nobody":                          {},
		"a holder that is not Lockkeeper": {Foreign: true},
		"host/7 (fence 5)":                {Owner: "x", Fence: 5, Label: "host/7"},
		`"a\u202eb" (fence 5)`:            {Owner: "x", Fence: 5, Label: "a\u202eb"},
	} {
		assert.Equal(t, holder.String(), want)
	}
}

// FuzzParseHolder checks that a value counts as Lockkeeper's only if the scripts would write exactly the same bytes for
// that holder.
func FuzzParseHolder(f *testing.F) {
	for _, value := range foreignValues {
		f.Add(value)
	}
	f.Add("lk1:OWNER:1796062911501180:1796062911501179:host/7")

	f.Fuzz(func(t *testing.T, value string) {
		holder := parseHolder(value)
		if holder.Foreign {
			assert.Equal(t, holder, Holder{Foreign: true}, value)
			return
		}

		since := Fence(holder.Since.UnixMicro()).String()
		assert.Equal(t, "lk1:"+holder.Owner+":"+holder.Fence.String()+":"+since+":"+holder.Label, value)
		assert.NotEqual(t, holder.Owner, "", value)
		assert.NotContains(t, holder.Owner, ":", value)
		assert.True(t, holder.Fence.Valid(), "the fencing token must be valid", value)
		assert.False(t, holder.Since.IsZero(), "the grant time must be set", value)
	})
}
