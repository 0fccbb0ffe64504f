package users

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestOpenRequestIsCanceledOnlyIfItsCredentialIsRevoked(t *testing.T) {
	ann := "ann " + hashOf(t, "right") + " act\n"
	bot := "bot " + token + " look\n"
	asAnn := basic("ann", "right")
	asBot := header("Authorization", "Bearer "+token)
	for _, tt := range []struct {
		name, edited string
		logIn        func(*http.Request)
		want         string
	}{
		{name: "removed user", logIn: asAnn, edited: bot, want: "canceled"},
		{name: "new password", logIn: asAnn, edited: "ann " + hashOf(t, "new") + " act", want: "canceled"},
		{name: "new token", logIn: asBot, edited: "bot " + token + "2 look", want: "canceled"},
		{name: "no users", logIn: asBot, edited: "", want: "canceled"},
		{name: "another user removed", logIn: asAnn, edited: ann, want: "open"},
		{name: "new hash and role", logIn: asAnn, edited: "ann " + hashOf(t, "right") + " look", want: "open"},
		{name: "renamed token", logIn: asBot, edited: "robot " + token + " look", want: "open"},
		{name: "invalid file", logIn: asAnn, edited: "ann", want: "open"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				page := newProtectedPage(t, ann+bot, &Authenticator{})
				request := httptest.NewRequest(http.MethodGet, "/", nil)
				tt.logIn(request)
				got := "rejected"
				stream := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
					write(t, page.File, tt.edited)
					select {
					case <-r.Context().Done():
						got = "canceled"
					case <-time.After(10 * time.Second):
						got = "open"
					}
				})

				page.Authenticate(stream).ServeHTTP(httptest.NewRecorder(), request)

				assert.Equal(t, got, tt.want)
			})
		})
	}
}
