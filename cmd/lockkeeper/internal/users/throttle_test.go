package users

import (
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// status returns the status code of a login from a fixed address.
func (p protectedPage) status(name, password string) int {
	return p.getFrom("192.0.2.1", basic(name, password)).Code
}

func TestGuessLimitAppliesToLoggedInUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hash := hashOf(t, "right")
		page := newProtectedPage(t, "ann "+hash+" act\nbob "+hash+" act\nbot "+token+" act", &Authenticator{})
		tryAll := func(password string) {
			for _, name := range []string{"ann", "bot", "unknown"} {
				page.status(name, password)
			}
		}
		require.Equal(t, page.status("bot", token), http.StatusOK)
		tryAll("right")
		for i := range 99 {
			tryAll(fmt.Sprint("wrong", i))
		}
		assert.Equal(t, page.status("ann", "right"), http.StatusOK, "at the limit")

		tryAll("one too many")

		for _, name := range []string{"ann", "unknown"} {
			response := page.getFrom("192.0.2.1", basic(name, "right"))
			assert.Equal(t, response.Code, http.StatusTooManyRequests, name)
			assert.Equal(t, response.Header().Get("Retry-After"), "900", name)
		}
		assert.Equal(t, page.status("bot", token), http.StatusOK, "a token")
		assert.Equal(t, page.status("bob", "right"), http.StatusOK, "another user")
		assert.Equal(t, page.getFrom("192.0.2.2", basic("ann", "right")).Code, http.StatusOK, "another address")

		time.Sleep(15 * time.Minute)
		assert.Equal(t, page.status("ann", "right"), http.StatusOK, "in the next window")
	})
}

func TestOutdatedTabsDoNotBlockLogin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := newProtectedPage(t, "ann "+hashOf(t, "right")+" act", &Authenticator{})
		for range 200 {
			time.Sleep(2 * time.Second)
			page.status("ann", "old")
			page.status("ann", "older")
		}

		assert.Equal(t, page.status("ann", "right"), http.StatusOK)
	})
}

func TestRejectedPasswordWorksOnceItIsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		page := newProtectedPage(t, "ann "+hashOf(t, "old")+" act", &Authenticator{})
		for range freeTries {
			page.status("ann", "new")
		}

		write(t, page.File, "ann "+hashOf(t, "new")+" look")
		time.Sleep(2 * time.Second)

		assert.Equal(t, page.status("ann", "new"), http.StatusOK)
	})
}

func TestFullGuessTableKeepsBlockedClient(t *testing.T) {
	table, now := make(guessTable), time.Now()
	for i := range 2 * maxGuesses {
		table.add("blocked", fingerprint{byte(i)}, now)
	}

	for i := range maxClients + 10 {
		require.Equal(t, table.add(fmt.Sprint(i), fingerprint{}, now), 0)
	}

	assert.Equal(t, len(table), maxClients)
	assert.Equal(t, table.add("blocked", fingerprint{}, now), 15*time.Minute)
	assert.Len(t, table["blocked"].passwords, maxGuesses+1)
}
