package lockproto_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTrimShortensOnlyItsOwnHold(t *testing.T) {
	tests := []struct {
		name   string
		keys   *lockproto.Keys
		owners []string
	}{
		{name: "mutex", keys: mutex("a"), owners: []string{ann}},
		{name: "sole holder", keys: shared("a"), owners: []string{annOf2}},
		{name: "group", keys: shared("a"), owners: []string{annOf2, bobOf2}},
	}

	s := startRedis(t)
	for _, tt := range tests {
		s.run(tt.name, func(t *testing.T, s *realRedis) {
			trim := func(owner string, ttl lockproto.Millis) {
				s.send(lockproto.Trim{Keys: tt.keys, Owner: owner[len("lk1:") : len(owner)-1], TTL: ttl}.Encode(scripts))
			}
			for _, owner := range tt.owners {
				hold := s.mustAcquire(tt.keys, owner)
				s.send(renewal(hold, day).Encode())
				assert.Equal(t, must(lockproto.ReadRenew(s.send(renewal(hold, hour).Encode()), 1))[0], core.Overlong)
			}
			trim(cyd, hour)

			for _, owner := range tt.owners {
				assert.Equal(t, s.hoursLeft("a"), 24, "before the trim of", owner)
				trim(owner, hour)
			}
			trim(tt.owners[0], day)

			assert.Equal(t, s.hoursLeft("a"), 1)
		})
	}
}
