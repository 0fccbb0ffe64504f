package dashboard_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/dashboard"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

// This example serves the dashboard to authenticated users at https://admin.example.com/locks/.
func Example() {
	ctx := context.Background()
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{}) // goredisconn.New(rdb)
	if err != nil {
		log.Fatal(err)
	}
	defer locks.Close(ctx)
	page := dashboard.New(locks, dashboard.Config{Hosts: []string{"admin.example.com"}})
	defer page.Close()

	mux := http.NewServeMux()
	mux.Handle("/locks/", http.StripPrefix("/locks", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		name, password, _ := r.BasicAuth()
		if !passwordIsRight(name, password) { // your own authentication
			w.Header().Set("WWW-Authenticate", "Basic")
			http.Error(w, "log in first", http.StatusUnauthorized)
			return
		}
		page.ServeHTTP(w, dashboard.WithUser(r, name, name == "ann")) // only ann can perform actions
	})))

	// A real program would serve mux. Here, three users try to break a lock.
	lease, err := locks.Mutex("orders").Try(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(ctx)
	for _, user := range []string{"eve", "bob", "ann"} {
		r := httptest.NewRequest("POST", "https://admin.example.com/locks/api/v1/locks/orders/break?fence="+lease.Fence().String(), nil)
		r.SetBasicAuth(user, "secret")
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, r)
		fmt.Println(user, w.Result().Status)
	}
	// Output:
	// eve 401 Unauthorized
	// bob 403 Forbidden
	// ann 200 OK
}

func passwordIsRight(name, password string) bool {
	return (name == "ann" || name == "bob") && password == "secret"
}
