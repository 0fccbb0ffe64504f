package core_test

import (
	"testing"
	"time"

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

func TestRetryQueueReturnsEachTaskOnce(t *testing.T) {
	queue := core.NewRetryQueue(1)
	first, second := core.NewTask("first"), core.NewTask("second")
	queue.Schedule(&first, at(1))
	queue.Schedule(&second, at(2))

	for _, want := range []*core.Task{&first, &second, nil} {
		task, _ := queue.Next(at(2))
		assert.Equal(t, task, want)
	}
}

func TestShutdownAbandonsReleaseOnlyAfterRetryPeriodDuringOutage(t *testing.T) {
	retryEnd := at(9000)
	shutdown := core.NewShutdown(0, core.Never)
	undo := core.NewUndo(0, core.Unanswered{}, time.Hour)
	queue := core.NewRetryQueue(1)

	queue.Sent()
	queue.Ended(at(1), failed)
	assert.False(t, shutdown.GivesUp(retryEnd-1, &queue, &undo), "within the retry period")
	assert.True(t, shutdown.GivesUp(retryEnd, &queue, &undo), "after the retry period")

	queue.Sent()
	queue.Ended(retryEnd, succeeded)
	assert.False(t, shutdown.GivesUp(retryEnd, &queue, &undo), "Redis is responding again")
}
