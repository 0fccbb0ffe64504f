package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

func TestFieldsInAnotherSpellingAreParked(t *testing.T) {
	t.Parallel()
	eachRedis(t, func(t *testing.T, w *world) {
		w.set("player:1", "name", "Ann", "points", "30")
		w.pass()
		w.do("DEL", "player:1")
		w.set("player:1", `"name"`, `"Ann"`, `"points"`, "31")
		w.set("player:2", "name", "Bob", "Points", "1")
		w.set("player:3", "points", "1", "data", `{"name":"Cid"}`)
		w.set("player:4", "nickname", "D", "last_name", "E")
		w.change("document:1", "SET", `["com.example.Account",{"balance":1}]`)
		w.change("events:1", "XADD", "1-1", `"what"`, `"came"`)
		w.want(w.pass(), flush.Stats{Keys: 6, Upserts: 1, Parked: 5})
		w.rows(allPlayers, "1 Ann 30;4 - -")
		for key, found := range map[string]string{
			"player:1": `\\\"name\\\"`, "player:2": "Points", "player:3": "Cid", "document:1": "com.example.Account", "events:1 entry 1-1": `\\\"what\\\"`,
		} {
			w.parked(key, found)
		}
	}, sources()...)
	t.Run("without the right to HKEYS", func(t *testing.T) {
		w, s := flushedAnn(t)
		w.do("ACL", "SETUSER", "default", "-hkeys")
		w.set("player:2", "Name", "Bob")
		w.set("player:3", "NAME", "Cid")
		w.want(w.passOf(s), flush.Stats{Keys: 2, Parked: 2})
	})
}
