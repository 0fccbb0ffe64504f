package web

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const breakPattern = "api/v1/locks/{name}/break"

const reopenWarning = "Reopen it sooner only if you are sure that the holder has stopped. Otherwise, it runs concurrently with the next holder."

// A holderList is a possibly truncated list of a lock's holders.
type holderList struct {
	First []monitor.LockHolder
	More  string // a note about the others; "" if there are none
}

func firstHolders(l monitor.Lock, limit int) holderList {
	list := holderList{First: l.Holders[:min(len(l.Holders), limit)]}
	switch more := len(l.Holders) - len(list.First); {
	case l.MoreHolders:
		list.More = "and at least " + text.Thousands(more) + " more"
	case more > 0:
		list.More = "and " + text.Thousands(more) + " more"
	}

	return list
}

// lockButtons returns the buttons at the top of a lock's page. Readers and semaphore slots have a button in their own
// rows.
func lockButtons(name string, l *monitor.Lock) []button {
	to := newTarget(breakPattern, name)
	switch {
	case l.IsLost():
		to.Query.Set("fence", l.LostFence)
		return []button{{"Reopen...", to, true}}
	case len(l.Holders) > 1:
		to.Query.Set("all", "true")
		return []button{{"Break all...", to, true}}
	case l.Holder != nil && !l.Holder.Foreign && l.GroupFence == "":
		return []button{{"Break...", to, true}}
	}

	return nil
}

// BreakButton returns the button that revokes one hold of this page's lock.
func (p *page) BreakButton(fence string) button {
	to := newTarget(breakPattern, p.Title)
	to.Query.Set("fence", fence)
	return button{"Break...", to, true}
}

// confirmBreak builds the confirmation for breaking all holds, the hold with the requested fencing token or, without a
// token, the only hold.
func confirmBreak(ctx context.Context, h *handler, req *actionRequest) (*confirmation, error) {
	lock, err := h.collector.Client().Queue(ctx, req.path("name"), 1)
	if err != nil {
		return nil, err
	}

	name, holds := text.QuoteName(lock.Name), monitor.Holds(&lock)
	switch {
	case lock.LostFence.Valid():
		return &confirmation{
			Title:  fmt.Sprintf("Reopen %s?", name),
			Facts:  []string{monitor.DescribeClosed(&lock) + ". " + describeNextWaiter(&lock), reopenWarning},
			Button: "Reopen the lock",
			Fence:  lock.LostFence.String(),
		}, nil
	case !lock.Held:
		return &confirmation{Title: fmt.Sprintf("%s is free: there is nothing to break.", name)}, nil
	case lock.Holder.Foreign:
		return &confirmation{Title: fmt.Sprintf("Another program holds %s, and Lockkeeper never deletes its key.", name)}, nil
	case req.All && lock.Holder.Group > 0:
		return confirmBreakAll(&lock), nil
	case req.fence.Valid():
		if hold, found := monitor.FindHold(&lock, req.fence); found {
			return confirmBreakOne(&lock, hold), nil
		}

		return &confirmation{Title: fmt.Sprintf("The lease on %s that you selected has ended.", name), Facts: []string{"Go back to see who holds the lock now."}}, nil
	case len(holds) > 1 || holds[0].Holder.Group > 0:
		return &confirmation{Title: fmt.Sprintf("%s has %s.", name, monitor.CountHolders(&lock)), Facts: []string{"Go back and choose one of them."}}, nil
	}

	return confirmBreakOne(&lock, holds[0]), nil
}

func confirmBreakOne(lock *lockkeeper.Queue, hold lockkeeper.Hold) *confirmation {
	facts := []string{
		fmt.Sprintf("%s has held it for %s. %s", monitor.HolderLine(hold.Holder), text.Duration(monitor.HoldAge(lock, hold)), describeNextWaiter(lock)),
		"Do this only if the holder is stuck. It detects the loss within a third of its TTL. Until then, it may run concurrently with the next holder, and its writes are rejected only if the database checks fencing tokens.",
	}

	if monitor.IsTicket(hold.Holder) {
		facts[1] = "This lease is being transferred with a ticket, so no process is using it. If you break it, the recipient can't adopt it and won't finish the work."
	}

	q := &confirmation{
		Title:  fmt.Sprintf("Revoke %s from %s?", text.QuoteName(lock.Name), monitor.HolderName(hold.Holder)),
		Facts:  facts,
		Button: "Break the lock",
		Fence:  hold.Holder.Fence.String(),
	}

	if len(lock.Holds) > 1 {
		q.Facts, q.Button = append(facts, "The other holders keep the lock."), "Break this lease"
	}

	return q
}

func confirmBreakAll(lock *lockkeeper.Queue) *confirmation {
	return &confirmation{
		Title: fmt.Sprintf("Revoke %s from all its holders?", text.QuoteName(lock.Name)),
		Facts: []string{
			fmt.Sprintf("It is held by %s. Any holder that joins before you confirm also loses it. %s", monitor.HoldersLine(lock), describeNextWaiter(lock)),
			"Do this only if all holders are stuck. Each detects the loss within a third of its TTL, and may run concurrently with the next holders until then.",
		},
		Button: "Break all leases",
		Fence:  lock.Holder.Fence.String(),
		All:    true,
	}
}

func describeNextWaiter(lock *lockkeeper.Queue) string {
	if len(lock.Waiters) == 0 {
		return "There are no waiters."
	}

	return fmt.Sprintf("%s is first in the wait queue.", text.OrDash(text.Line(lock.Waiters[0].Label)))
}

func breakLock(ctx context.Context, h *handler, req *actionRequest) (string, error) {
	if req.All {
		return operate.BreakAll(ctx, h.collector.Client(), req.path("name"), req.fence)
	}

	return operate.Break(ctx, h.collector.Client(), req.path("name"), req.fence)
}
