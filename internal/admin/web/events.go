package web

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
)

// sendTimeout is the write timeout for one message.
const sendTimeout = 10 * time.Second

// events streams the output of "watch --json" as server-sent events:
// https://html.spec.whatwg.org/multipage/server-sent-events.html
func (h *handler) events(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // otherwise nginx buffers the events
	control := http.NewResponseController(w)
	send := func(message []byte) error {
		if err := control.SetWriteDeadline(time.Now().Add(sendTimeout)); err != nil && !errors.Is(err, http.ErrNotSupported) {
			return err
		}

		if _, err := w.Write(message); err != nil {
			return err
		}

		return control.Flush()
	}

	if send([]byte("retry: 2000\n\n")) != nil {
		return
	}

	_ = h.collector.Events(r.Context(), func(events []monitor.Event) error {
		var message bytes.Buffer
		for i := range events {
			line, err := encodeEvent(events[i])
			if err != nil {
				return err
			}

			fmt.Fprintf(&message, "data: %s\n", line)
		}

		if len(events) == 0 {
			message.WriteString(":\n\n") // an SSE comment, as a keepalive
		}

		return send(message.Bytes())
	}) // the client reconnects after an error
}

// encodeEvent replaces holders that can't be encoded with an error. Ending the stream instead would hide all other
// locks, because the client would get the same event each time it reconnects.
func encodeEvent(e monitor.Event) ([]byte, error) {
	line, err := encodeJSON(&e)
	if err == nil {
		return line, nil
	}

	e.Holder = nil
	e.Before = nil
	e.Error = "can't encode the holder: " + err.Error()
	return encodeJSON(&e)
}
