package web

import (
	"net/url"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/monitor"
)

// A button starts an action.
type button struct {
	Name, Path string // the path is from the first page
	Asks       bool   // a question comes first
}

// Buttons are the actions that the user can start on this page.
func (p *page) Buttons() (list []button) {
	if !p.User.MayAct {
		return nil
	}
	switch d := p.Data.(type) {
	case *jobPage:
		path := "api/v1/schedules/" + url.PathEscape(d.Schedule.Schedule) + "/jobs/" + url.PathEscape(d.Job.Name) + "/"
		return append(list, button{"Run now", path + "trigger", false}, pauseButton(path, d.Job.Paused != nil))
	case *flushPage:
		path := "api/v1/flush/" + url.PathEscape(d.Flush.Job) + "/"
		if !d.Flush.IsPaused() && !d.Flush.AwaitsLoad() {
			list = append(list, button{"Flush now", path + "now", false})
		}
		list = append(list, pauseButton(path, d.Flush.IsPaused()))
		if d.Flush.Active != nil {
			list = append(list, button{"Step down...", path + "step-down", true})
		}
		if d.Flush.Parked > 0 {
			list = append(list, button{"Retry parked keys", path + "retry", false})
		}
	case monitor.Queue:
		if d.Holder != nil && !d.Holder.Foreign {
			return []button{{"Break...", "api/v1/locks/" + url.PathEscape(p.Title) + "/break", true}}
		}
	}
	return list
}

func pauseButton(path string, isPaused bool) button {
	if isPaused {
		return button{"Resume", path + "resume", false}
	}
	return button{"Pause...", path + "pause", true}
}

// BackFrom returns the link from the path of an action to this page.
func (p *page) BackFrom(path string) string {
	return strings.Repeat("../", strings.Count(path, "/")) + p.Here
}
