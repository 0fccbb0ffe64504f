package route

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestNamesTableMatchesOnlyWrittenTable(t *testing.T) {
	for statement, want := range map[string]bool{
		"INSERT INTO orders(id) VALUES (:id)":           true,
		"insert ignore into `shop`.`Orders` SET id = 1": true,
		`UPDATE "orders" SET buyer = :buyer`:            true,
		"INSERT INTO lines SELECT id FROM orders":       false,
		"INSERT INTO orders_archive VALUES (:id)":       false,
	} {
		r := &Route{Table: &dialect.Table{}, SQL: []string{statement}}
		assert.Equal(t, r.NamesTable("orders"), want, statement)
	}
}

func TestMayInsertIntoMatchesInsertsAndFunctionCalls(t *testing.T) {
	for statement, want := range map[string]bool{
		"INSERT Orders SET id = :id":                  true,
		"SELECT add_purchase(:id)":                    true,
		"INSERT INTO lines VALUES (:id)":              false,
		"INSERT INTO orders_log VALUES (:id)":         false,
		`INSERT INTO "orders-log" VALUES (:id)`:       false,
		`INSERT INTO "my-shop"."orders" VALUES (:id)`: true,
		"INSERT INTO lines SELECT id FROM orders":     false,
		"update orders set buyer = :buyer":            false,
	} {
		r := &Route{Table: &dialect.Table{}, SQL: []string{statement}}
		assert.Equal(t, r.MayInsertInto("shop.orders"), want, statement)
	}
}
