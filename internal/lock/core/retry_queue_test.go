package core_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestBacklogSendsOneAtATimeUntilASuccess(t *testing.T) {
	b := core.NewRetryQueue(1)
	for i := range 1000 {
		task := core.NewTask(i)
		b.Schedule(&task, core.Instant(i))
	}
	sendAll := func(now core.Instant) (count int) {
		for task, _ := b.Next(now); task != nil; task, _ = b.Next(now) {
			b.Sent()
			count++
		}
		return count
	}
	assert.Equal(t, sendAll(at(1)), 1)
	b.Ended(at(10), true)
	if task, wake := b.Next(at(10)); task != nil || wake != at(35) {
		t.Errorf("after a failure: %v, and the next at %d", task, wake)
	}
	if n := sendAll(at(35)); n != 1 {
		t.Errorf("%d requests after a failure", n)
	}
	b.Ended(at(40), false)
	if n := sendAll(at(40)); n != core.MaxSending {
		t.Errorf("%d requests after a success", n)
	}
}
