package web_test

import (
	"bufio"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// unencodableLock was acquired after the year 9999, which time.Time.MarshalJSON rejects.
const unencodableLock = "lk1:owner:7:300000000000000000:web-2"

func TestFailedEncodingIsServerError(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.redis.Do(t, "SET", "lockkeeper:orders", unencodableLock, "EX", "3600")

	for _, path := range []string{"status", "locks", "locks/orders"} {
		status, body := s.request(http.MethodGet, baseURL+"/api/v1/"+path)

		assert.Equal(t, status, http.StatusInternalServerError, path)
		assert.Contains(t, body, `{"error":"can't encode the response: `, path)
	}
}

func TestFailedEncodingDoesNotEndEventStream(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	s.redis.Do(t, "SET", "lockkeeper:orders", unencodableLock, "EX", "3600")
	s.acquireSlots("reports", 1, "web-3")
	server := httptest.NewServer(s.http)
	defer server.Close()

	response, err := http.Get(server.URL + "/api/v1/events")
	require.NoError(t, err)
	defer func() { _ = response.Body.Close() }()
	var stream string
	for lines := bufio.NewScanner(response.Body); strings.Count(stream, "data: ") < 2 && lines.Scan(); {
		stream += lines.Text()
	}

	assert.Contains(t, stream, `"name":"orders","waiting":0,"error":"can't encode the holder: `)
	assert.Contains(t, stream, `"name":"reports","holder":{"label":"web-3"`)
}
