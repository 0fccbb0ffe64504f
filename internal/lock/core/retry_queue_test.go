package core_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The outcomes of a retry queue's request.
const (
	failed    = true
	succeeded = false
)

func TestRetryQueueSendsOneRequestAtATimeUntilSuccess(t *testing.T) {
	queue := core.NewRetryQueue(1)
	for i := range 1000 {
		task := core.NewTask(i)
		queue.Schedule(&task, core.Instant(i))
	}
	sendAll := func(now core.Instant) (count int) {
		for task, _ := queue.Next(now); task != nil; task, _ = queue.Next(now) {
			queue.Sent()
			count++
		}
		return count
	}
	assert.Equal(t, sendAll(at(1)), 1)

	queue.Ended(at(10), failed)
	task, wake := queue.Next(at(10))
	assert.Equal(t, task, nil)
	assertInstant(t, wake, at(10+minBackoff))
	assert.Equal(t, sendAll(wake), 1)

	queue.Ended(at(40), succeeded)
	assert.Equal(t, sendAll(at(40)), core.MaxSending)
}
