package flushtest

// CreateChildren creates the table post with rows 1 and 2, and tables that reference it. Like Django, it defers the
// foreign keys if the database supports that.
func (w *Env) CreateChildren(tables ...string) {
	w.T.Helper()
	deferred := " DEFERRABLE INITIALLY DEFERRED"
	if w.Database.IsMySQL() {
		deferred = ""
	}
	w.Exec("CREATE TABLE post (id bigint PRIMARY KEY)", "INSERT INTO post VALUES (1), (2)")
	for _, table := range tables {
		w.Exec("CREATE TABLE " + table + ", FOREIGN KEY (post) REFERENCES post (id)" + deferred + ")")
	}
}
