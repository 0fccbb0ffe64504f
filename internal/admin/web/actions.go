package web

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// An action is an operation that users perform with a POST to its path.
type action struct {
	path string
	name string // the command's name
	do   func(context.Context, *handler, *actionRequest) (string, error)

	// confirm builds the confirmation page for a dangerous action, which a GET of the path displays.
	confirm func(context.Context, *handler, *actionRequest) (*confirmation, error)
}

var actions = []action{
	{"/api/v1/schedules/{schedule}/jobs/{job}/trigger", "schedule trigger", trigger, nil},
	{"/api/v1/schedules/{schedule}/jobs/{job}/stop", "schedule stop", stopRun, confirmStopRun},
	{"/api/v1/schedules/{schedule}/jobs/{job}/pause", "schedule pause", pauseJob, confirmPauseJob},
	{"/api/v1/schedules/{schedule}/jobs/{job}/resume", "schedule resume", resumeJob, nil},
	{"/api/v1/flush/{job}/now", "flush now", flushNow, nil},
	{"/api/v1/flush/{job}/pause", "flush pause", pauseFlush, confirmPauseFlush},
	{"/api/v1/flush/{job}/resume", "flush resume", resumeFlush, nil},
	{"/api/v1/flush/{job}/step-down", "flush step-down", stepDown, confirmStepDown},
	{"/api/v1/flush/{job}/retry", "flush parked retry", retryParked, confirmRetryParked},
	{"/api/v1/locks/{name}/break", "break", breakLock, confirmBreak},
}

// An actionRequest contains an action's parameters, parsed from a form or JSON.
type actionRequest struct {
	Reason string   `json:"reason"`
	Fence  string   `json:"fence"` // fencing token of the target hold; "" means any
	All    bool     `json:"all"`   // target all holders of a lock
	Run    string   `json:"run"`   // ID of the target run; "" means the current one
	Names  []string `json:"names"` // parked keys to select; empty means all
	Back   string   `json:"-"`     // where to redirect the browser afterwards

	fence  lockkeeper.Fence // Fence as a number
	user   string
	target string // such as nightly/report
	path   func(name string) string
}

const (
	maxRequestBytes = 1 << 20
	maxReason       = 1000

	// actionTimeout limits the duration of an action. It is shorter than the WriteTimeout in Serve.
	actionTimeout = 20 * time.Second
)

func parseActionRequest(w http.ResponseWriter, r *http.Request) (*actionRequest, error) {
	req := &actionRequest{user: userOf(r.Context()).Name, path: func(key string) string { return nameIn(r, key) }}
	for _, name := range nameKeys {
		if value := nameIn(r, name); value != "" {
			req.target = strings.TrimPrefix(req.target+"/"+value, "/")
		}
	}

	r.Body = http.MaxBytesReader(w, r.Body, maxRequestBytes)
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind == "application/json" {
		if err := json.NewDecoder(r.Body).Decode(req); err != nil {
			return nil, fmt.Errorf("invalid request body, expected JSON such as {\"reason\":\"text\"}: %w", err)
		}
	} else {
		if err := r.ParseForm(); err != nil {
			return nil, fmt.Errorf("invalid form data: %w", err)
		}

		req.Reason, req.Fence, req.Names, req.Back = r.Form.Get("reason"), r.Form.Get("fence"), r.Form["names"], r.Form.Get("back")
		req.Run = r.Form.Get("run")
		var err error
		if req.All, err = strconv.ParseBool(cmp.Or(r.Form.Get("all"), "false")); err != nil {
			return nil, fmt.Errorf("all=%q: must be true or false", r.Form.Get("all"))
		}
	}

	req.Reason = strings.TrimSpace(req.Reason)
	if len(req.Reason) > maxReason {
		return nil, fmt.Errorf("the reason is %d bytes long; the limit is %d", len(req.Reason), maxReason)
	}

	if req.Fence != "" {
		n, err := strconv.ParseUint(req.Fence, 10, 64)
		if err != nil || n == 0 {
			return nil, fmt.Errorf("fence=%q: must be the lock's numeric fencing token", req.Fence)
		}

		req.fence = lockkeeper.Fence(n)
	}

	if req.Back != "" && !isLocal(req.Back) {
		return nil, fmt.Errorf("back=%q: must be a relative link to a dashboard page", req.Back)
	}

	return req, nil
}

// isLocal reports whether a link is relative to this server.
func isLocal(link string) bool {
	u, err := url.Parse(link)
	return err == nil && u.Scheme == "" && u.Host == "" && !strings.HasPrefix(link, "//") && !strings.Contains(link, `\`)
}

// requireActRole is middleware that rejects anonymous and read-only users.
func (h *handler) requireActRole(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch u := userOf(r.Context()); {
		case u.MayAct:
			next(w, r)
		case u.Name == "":
			h.writeMessage(w, r, http.StatusForbidden, "actions require authentication: start lockkeeper serve with --users FILE, or use dashboard.WithUser in Go", "")
		default:
			h.writeMessage(w, r, http.StatusForbidden, fmt.Sprintf("%s has read-only access", u.Name), "")
		}
	}
}

// missingField returns an error message if a required field is missing, and otherwise "".
func (a *action) missingField(req *actionRequest) string {
	switch {
	case strings.HasSuffix(a.name, " pause") && req.Reason == "":
		return "a pause needs a reason to show to other users: send reason=TEXT"
	case a.name == "break" && req.fence == 0 && req.All:
		return "the lock's group_fence is required: send it as fence=NUMBER"
	case a.name == "break" && req.fence == 0:
		return "the holder's fencing token is required: send it as fence=NUMBER"
	}

	return ""
}

// act returns a handler that performs an action and records it in the audit log.
func (h *handler) act(a *action) http.HandlerFunc {
	return h.requireActRole(func(w http.ResponseWriter, r *http.Request) {
		req, err := parseActionRequest(w, r)
		if err != nil {
			h.writeMessage(w, r, http.StatusBadRequest, err.Error(), "")
			return
		}

		if missing := a.missingField(req); missing != "" {
			if wantsPage(r) {
				h.confirmationPage(a)(w, r) // its form asks for the field
				return
			}

			h.writeMessage(w, r, http.StatusBadRequest, missing, "")
			return
		}

		ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
		defer cancel()

		done, err := a.do(ctx, h, req)
		if err != nil {
			done = err.Error()
		}

		done, choices, _ := strings.Cut(done, "\n\n") // the job's page already shows the recovery options
		done = text.Line(strings.ReplaceAll(done, "\n", ". "))
		h.record(ctx, &monitor.Action{User: req.user, Action: a.name, Target: req.target, Reason: req.Reason, OK: err == nil, Result: done})

		status := statusOfAction(err)
		if !wantsPage(r) {
			if choices != "" {
				done += ". " + text.Line(strings.Join(strings.Fields(choices), " "))
			}

			writeJSON(w, status, result{err == nil, done})
			return
		}

		if req.Back == "" {
			h.writeMessage(w, r, status, done, "")
			return
		}

		back, _ := url.Parse(req.Back) // already validated by isLocal
		query := back.Query()
		query.Set("result", h.results.add(result{err == nil, done}))
		back.RawQuery = query.Encode()
		redirect(w, back.String(), http.StatusSeeOther)
	})
}

// record logs an action and adds it to the audit log in Redis, even if the client has disconnected.
func (h *handler) record(ctx context.Context, a *monitor.Action) {
	h.log.Info("serve: action", "user", a.User, "action", a.Action, "target", a.Target, "reason", a.Reason, "ok", a.OK, "result", a.Result)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*time.Second)
	defer cancel()

	if err := h.collector.AddAction(ctx, a); err != nil {
		h.log.Warn("serve: failed to record the action in the audit log", "error", err)
	}
}

// statusOfAction returns the status code for the result of an action.
func statusOfAction(err error) int {
	var refusal *operate.Refusal
	switch {
	case err == nil:
		return http.StatusOK
	case errors.As(err, &refusal):
		return http.StatusConflict
	}

	return statusOf(err)
}

// auditLog serves the most recent user actions.
func (h *handler) auditLog(w http.ResponseWriter, r *http.Request) {
	if limit, ok := parseLimit(w, r, "limit", 100, monitor.MaxActions); ok {
		send(w, h.collector.Actions(r.Context(), limit))
	}
}
