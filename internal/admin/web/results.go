package web

import (
	"crypto/rand"
	"net/http"
	"strings"
	"sync"
)

// A result is the outcome of an action.
type result struct {
	OK   bool   `json:"ok"`
	Text string `json:"text"`
}

// results keeps the last results for browsers that return to a page. The link has a random word
// and not the text, so that a stranger's link can't put words on the page.
type results struct {
	mu   sync.Mutex
	list []storedResult
}

type storedResult struct {
	token string
	result
}

const maxResults = 200

func (s *results) add(r result) (token string) {
	s.mu.Lock()
	defer s.mu.Unlock()

	token = rand.Text()
	s.list = append(s.list, storedResult{token, r})
	s.list = s.list[max(0, len(s.list)-maxResults):]
	return token
}

// of returns the result whose word is in the request's link, or nil.
func (s *results) of(r *http.Request) *result {
	token := r.FormValue("result")
	s.mu.Lock()
	defer s.mu.Unlock()

	for i := range s.list {
		if s.list[i].token == token {
			return &s.list[i].result
		}
	}

	return nil
}

// wantsPage reports whether the client is a browser, and not a program.
func wantsPage(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }
