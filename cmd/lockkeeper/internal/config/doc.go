// Package config reads the files that describe a flush and a schedule. That of a schedule is in
// docs/reference/schedule.md; this is that of a flush:
//
//	job: players                  # names the job; all its processes use the same
//	database: sqlite:players.db   # or LOCKKEEPER_DATABASE in the environment
//	interval: 1s                  # how long to rest when nothing is left to flush
//	batch: 500                    # keys in a transaction
//	ttl: 10s                      # how long a dead process's work waits for the next one
//	max_parked: 5%                # if more of a mapping's keys can't be written, it is paused
//	mappings:
//	  - keys: "player:{id}"
//	    source: hash              # or string, json, set, list, zset, stream
//	    table: player
//	    create: true              # make the table if it is not there
//	    missing: keep             # a key that is gone: keep, park or delete its row
//	    limit: 10000              # elements of a set, list or sorted set
//	    follow: true              # hear of changes from Redis, if the application marks none
//	    scan:                     # compare all keys, for what changes without a mark
//	      every: 1m
//	      deletes: 5%             # the largest share of rows that a scan may delete; none without
//	    key:
//	      id: int64               # a part of the key: its column and type
//	    columns:
//	      name: text              # a field of the hash: its column and type
//	      score: {type: int64, field: points, required: true}
//	      price:
//	        type: decimal(12,2)   # in braces it must be quoted, for its comma
//	        default: 0.00         # of a field that is not there; otherwise it is NULL
//	        nulls: ["-", "n/a"]   # texts that mean NULL
//	        empty: null           # an empty text: value, null or park
//	        scale: round          # too many digits after the point: error or round
//	      note: {type: text, invalid: replace} # what is not UTF-8: park or replace
//
// docs/reference/flush-file.md has the further settings, for counters, queues and existing tables.
//
// The types are those of package flush. Defaults and the texts in nulls count as they are written,
// whatever YAML would make of them: 007 is not 7.
//
// The reader is strict: unknown keys and duplicate keys are errors. It reports all errors of a file at
// once, each with its line and column; only a syntax error stands alone. It does not read the
// environment: a password in DATABASE belongs in LOCKKEEPER_DATABASE or LOCKKEEPER_DATABASE_PASSWORD, not
// in a file.
package config
