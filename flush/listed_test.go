package flush_test

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

// listedUsers are two mappings whose application lists its changes in one set. That set fits a pattern, too.
func listedUsers() []flush.Mapping {
	id := []flush.Column{{Name: "id", Type: flush.Text}}
	return []flush.Mapping{
		{Keys: "user:{id}", Changed: "user:dirty", Missing: flush.Delete, Table: "users", Create: true, Key: id, Columns: []flush.Column{{Name: "name", Type: flush.Text}}},
		{Keys: "user:{id}:bio", Source: flush.Strings, Changed: "user:dirty", Table: "bios", Create: true, Key: id, Columns: []flush.Column{{Name: "bio", Type: flush.Text}}},
	}
}

const allUsers = "SELECT id, name FROM users ORDER BY id"

func TestChangesListedInASet(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), listedUsers()...)
	for id := 1; id <= 4; id++ {
		w.do("HSET", fmt.Sprint("user:", id), "name", fmt.Sprint("n", id))
	}
	w.do("SET", "user:1:bio", "b1")
	w.do("SET", "user:2:bio", "b2")
	w.do("SADD", "user:dirty", "1", "user:2", `"3"`, "order:7")
	plan, err := w.engine(w.conn, nil).Plan(t.Context(), w.sink, flush.PlanOptions{})
	w.succeeds(err)
	if users, bios := plan.Tables[0], plan.Tables[1]; users.Insert != 3 || bios.Insert != 1 {
		t.Errorf("%+v", plan.Tables)
	}
	if v := w.verify(flush.VerifyOptions{})["users"]; v.Pending != 3 || v.Differ != 1 {
		t.Errorf("%+v", v)
	}
	w.pass()
	w.rows(allUsers, "1 n1;2 n2;3 n3")
	w.rows("SELECT id, bio FROM bios", "1 b1")
	w.wantReply("[order:7]", "SMEMBERS", "user:dirty")
	w.status(0, 0)

	w.do("DEL", "user:1")
	w.do("SADD", "user:dirty", "1")
	w.pass()
	w.rows(allUsers, "2 n2;3 n3")
}

func TestListedKeysWithoutThePrefixOfTheirClient(t *testing.T) {
	t.Parallel()
	m := listedUsers()[0]
	m.Keys = "app:user:{id*}"
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "app:user:a", "name", "Ann")
	w.do("HSET", "app:user:user:b", "name", "Bob")
	w.do("SADD", "user:dirty", "user:a", "user:b")
	if v := w.verify(flush.VerifyOptions{})["users"]; v.Pending != 2 || v.Differ != 0 {
		t.Errorf("%+v, want two pending keys", v)
	}
	w.pass()
	w.rows(allUsers, "a Ann;user:b Bob")
}

// The application changes a key and lists it before any request of a pass, and the next request fails or not.
func TestNoListedChangeIsLost(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), listedUsers()[0])
	change := func(name string) {
		w.do("HSET", "user:1", "name", name)
		w.do("SADD", "user:dirty", "1")
	}
	for request, isReached := 1, true; isReached; request++ {
		for _, fails := range []bool{false, true} {
			tap, want := w.tap(), fmt.Sprint(request, fails)
			s := w.begin(w.engine(tap, nil))
			change("old")
			var sent atomic.Int64
			tap.before = func(step, []string) error {
				left := int64(request) - sent.Add(1)
				if left == 0 {
					change(want)
				}
				if left < 0 && fails {
					return errors.New("the connection is lost")
				}
				return nil
			}
			_, _ = s.Pass(t.Context()) // it may fail
			isReached = sent.Load() >= int64(request)
			if isReached {
				w.pass()
				w.rows(allUsers, "1 "+want)
				w.wantReply("0", "EXISTS", "user:dirty", strings.TrimSuffix(w.keys().Dirty, "dirty")+"listed")
			}
		}
	}
}

func TestWrongSetOfChangesIsReported(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), listedUsers()[0])
	e := w.engine(w.conn, nil)
	w.do("RPUSH", "user:dirty", "1")
	if _, err := e.Scan(t.Context(), "users"); err == nil || !strings.Contains(err.Error(), "is a list, and changed needs a set") {
		t.Error(err)
	}
	w.do("DEL", "user:dirty")
	w.do("SADD", "user:dirty", "users:1")
	if result, err := e.Scan(t.Context(), "users"); err != nil || !result.NothingFits || !strings.Contains(result.WhyIgnored, "users:1") {
		t.Errorf("%+v, %v", result, err)
	}

	w.do("DEL", "user:dirty")
	w.do("HSET", "app:user:1", "name", "Ann")
	w.do("SADD", "user:dirty", "1")
	if result, err := e.Scan(t.Context(), "users"); err != nil || !result.NothingFits || !strings.Contains(result.WhyIgnored, "no key that fits") {
		t.Errorf("%+v, %v", result, err)
	}
	w.wantReply("[1]", "SMEMBERS", "user:dirty")
	w.do("HSET", "user:2", "name", "Bob") // so user:1 was deleted
	if result, err := e.Scan(t.Context(), "users"); err != nil || result.NothingFits || result.Changed != 1 {
		t.Errorf("%+v, %v", result, err)
	}
}

func TestPauseBeforeAFirstPassBlamesNoOtherJob(t *testing.T) {
	t.Parallel()
	m := carts()
	m.Follow, m.Changed = false, "dirty"
	w := newWorld(t, realRedis(t), m)
	w.execAll("INSERT INTO cart (owner, sku, n) VALUES (1, 'a', 1), (2, 'a', 1)")
	w.do("SADD", "dirty", 1, 2)
	_, err := w.session().Pass(t.Context())
	if err == nil || strings.Contains(err.Error(), "another job") || !strings.Contains(err.Error(), "are paused: missing: delete would delete 2 of the 2 rows") {
		t.Error(err)
	}
}

func TestTwoJobsWithOneSetOfChanges(t *testing.T) {
	t.Parallel()
	first := newWorld(t, realRedis(t), listedUsers()...)
	second := first.withMappings(listedUsers()[1]).renamed("bios")
	first = first.withMappings(listedUsers()[0])
	first.work()
	first.do("HSET", "user:1", "name", "Ann")
	first.do("SADD", "user:dirty", "1")
	first.awaitRows(allUsers, "1 Ann")
	first.awaitStatus("the first job is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	s := second.session()
	_, _ = s.Pass(t.Context()) // it may find the pause at once
	if _, err := s.Pass(t.Context()); err == nil || !strings.Contains(err.Error(), "the members stay in the set") {
		t.Error(err)
	}
	second.wantPauses("bios*")
}
