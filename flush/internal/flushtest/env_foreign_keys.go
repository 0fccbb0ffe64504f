package flushtest

// CreateChildren creates the table post with rows 1 and 2, and tables that reference it. Like Django, it defers the
// foreign keys if the database supports that.
func (env *Env) CreateChildren(tables ...string) {
	env.T.Helper()
	deferred := " DEFERRABLE INITIALLY DEFERRED"
	if env.Database.IsMySQL() {
		deferred = ""
	}

	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY)", "INSERT INTO post VALUES (1), (2)")
	for _, table := range tables {
		env.Exec("CREATE TABLE " + table + ", FOREIGN KEY (post) REFERENCES post (id)" + deferred + ")")
	}
}
