package web

import (
	"bytes"
	"encoding/json"
	"errors"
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
		encoder := json.NewEncoder(&message)
		encoder.SetEscapeHTML(false)
		for i := range events {
			message.WriteString("data: ")
			if err := encoder.Encode(&events[i]); err != nil {
				return err
			}

			message.WriteString("\n")
		}

		if len(events) == 0 {
			message.WriteString(":\n\n") // an SSE comment, as a keepalive
		}

		return send(message.Bytes())
	}) // the client reconnects after an error
}
