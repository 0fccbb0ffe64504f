// Package dashboard has the web page of lockkeeper serve, with its checks for monitors and its JSON
// API, for a Go program with a web server of its own:
//
//	page := dashboard.New(locks, dashboard.Config{Hosts: []string{"admin.example.com"}})
//	defer page.Close()
//	mux.Handle("/locks/", http.StripPrefix("/locks", page))
//
// Everybody who reaches the page may look, also at the output of runs, so let the program ask for a
// password first. [WithUser] names the user, and allows changes; a user who may not act then sees no
// output. The manual lists the paths, of which only /metrics is missing:
// https://github.com/lockkeeper/lockkeeper/blob/main/docs/operations/monitoring.md
package dashboard
