package web

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// outageHeader marks a stale response. Its value is the time at which Redis stopped responding.
const outageHeader = "Lockkeeper-Silent-Since"

func (h *handler) status(w http.ResponseWriter, r *http.Request) {
	o := *h.collector.Overview(r.Context())
	o.Schedules = h.schedulesFor(r, o.Schedules)
	writeJSON(w, http.StatusOK, &o)
}

func (h *handler) locks(w http.ResponseWriter, r *http.Request) {
	if limit, ok := parseLimit(w, r, "limit", 1000, 10_000); ok {
		locks, _ := h.readLocks(r, h.collector.Match, cmp.Or(r.FormValue("match"), "*"), limit)
		send(w, locks)
	}
}

func (h *handler) lock(w http.ResponseWriter, r *http.Request) {
	read := h.readLock(r)
	shown := monitor.Reading[monitor.Queue]{At: read.At, Err: read.Err, Since: read.Since}
	if !read.At.IsZero() {
		shown.Value = monitor.NewQueue(&read.Value)
	}

	send(w, shown)
}

func (h *handler) schedules(w http.ResponseWriter, r *http.Request) {
	read := h.collector.Schedules(r.Context())
	read.Value = h.schedulesFor(r, read.Value)
	send(w, read)
}

func (h *handler) schedule(w http.ResponseWriter, r *http.Request) {
	read := h.collector.Schedule(r.Context(), nameIn(r, "schedule"))
	if read.Value != nil && !h.mayReadOutput(r) {
		read.Value = read.Value.WithoutOutput()
	}

	send(w, read)
}

func (h *handler) runs(w http.ResponseWriter, r *http.Request) {
	if limit, ok := parseLimit(w, r, "runs", 20, 1000); ok {
		send(w, h.readRunsFor(r, limit))
	}
}

func (h *handler) flushes(w http.ResponseWriter, r *http.Request) {
	send(w, h.collector.Flushes(r.Context()))
}

func (h *handler) flush(w http.ResponseWriter, r *http.Request) {
	send(w, h.collector.Flush(r.Context(), nameIn(r, "job")))
}

func (h *handler) parked(w http.ResponseWriter, r *http.Request) {
	if limit, ok := parseLimit(w, r, "limit", 100, 10_000); ok {
		send(w, h.collector.Parked(r.Context(), nameIn(r, "job"), limit))
	}
}

// parseLimit parses a parameter that must be between 1 and maximum. If it is invalid, parseLimit responds with 400 and
// returns false.
func parseLimit(w http.ResponseWriter, r *http.Request, name string, fallback, maximum int) (limit int, ok bool) {
	value := r.FormValue(name)
	if value == "" {
		return fallback, true
	}

	limit, err := strconv.Atoi(value)
	if err != nil || limit < 1 || limit > maximum {
		fail(w, http.StatusBadRequest, fmt.Sprintf("%s=%q: must be a number from 1 to %d", name, value, maximum))
		return 0, false
	}

	return limit, true
}

// send writes a reading as JSON. During an outage, it serves the last known value, or an error if there is none.
func send[T any](w http.ResponseWriter, r monitor.Reading[T]) {
	if r.Err != nil {
		if status := statusOf(r.Err); r.At.IsZero() || status != http.StatusServiceUnavailable {
			fail(w, status, r.Err.Error())
			return
		}

		w.Header().Set(outageHeader, r.Since.UTC().Format(time.RFC3339))
	}

	writeJSON(w, http.StatusOK, r.Value)
}

func fail(w http.ResponseWriter, status int, why string) {
	writeJSON(w, status, map[string]string{"error": text.Line(why)})
}

// writeJSON sends a value as JSON. If the value can't be encoded, it responds with 500 instead.
func writeJSON(w http.ResponseWriter, status int, value any) {
	body, err := encodeJSON(value)
	if err != nil {
		fail(w, http.StatusInternalServerError, "can't encode the response: "+err.Error())
		return
	}

	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(body) // the client may have disconnected
}

// encodeJSON returns a value as one line of JSON, including the line break.
func encodeJSON(value any) ([]byte, error) {
	var line bytes.Buffer
	encoder := json.NewEncoder(&line)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return line.Bytes(), err
}
