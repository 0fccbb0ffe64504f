package doctor

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// Facts describe one server, its surroundings, and how Lockkeeper will use it. An unknown fact has its
// zero value.
type Facts struct {
	Address string // as the report shows it; of a cluster, several
	Server  string // the address of this server
	At      time.Time
	TTL     time.Duration       // of the locks
	Flush   bool                // the server has the changes of a flush
	Takes   bool                // the flush has mappings with take
	Use     rights.Requirements // the rights that the Redis user needs
	User    string              // of Redis
	Follow  Follow
	Trials  Trials
	Unseen  []string // see flushstate.Server.Unseen

	DB             int // Redis database number
	CommandBuilder text.CommandBuilder
	FlushOrigin    monitor.Origin // formats commands for the flush job

	WaitDoubt       error // why a worker with take may not wait for replicas, or nil
	NoChannelRights bool  // the server is Redis 6.0

	UnsupportedStreams Some // see findUnsupportedStreams

	Topology   cli.Topology
	IsSharded  bool           // a proxy spreads the keys over several servers
	HasAllKeys bool           // the one node in the URL has sent no key on to another one
	Sentinels  []SentinelView // of the Sentinels in the URL
	Primary    string         // the Sentinels' name for the primary

	SentinelUser string // "" is the default user

	Locks     cli.LockFlags
	TTLGiven  bool // by --ttl
	HasFile   bool // of a schedule or a flush, which has a TTL
	LacksWait bool // the user needs WAIT, and lacks the right

	CronFile string // from which this machine's cron runs the commands of the crontab too; "" is none

	Advice string // how to change the client's timeouts, so that locks survive a silent server

	Network  Network
	Info     Info
	Config   map[string]string // nil if CONFIG is refused
	Managed  bool              // the server has no CONFIG SET
	Cluster  Info              // the reply of CLUSTER INFO; nil without a cluster
	Clock    Clock
	Latency  Latency
	Slowest  Slow // the command in the server's log that took longest
	Rights   Rights
	Replicas []Replica
	Keys     Keys
	Database *Database // nil without a flush
}

// A Network describes the connection to the server.
type Network struct {
	Local  bool // does not leave this machine
	Public bool // the server has a public IP address
	TLS    bool
	Open   bool // without a password

	SkipsVerify bool // of the certificate
}

// A Clock compares the clock of a server with this machine's.
type Clock struct {
	Known   bool
	Ahead   time.Duration // of this machine's; negative if behind
	Error   time.Duration // the true value is within Ahead ± Error
	Stepped time.Duration // by how much one of the clocks was set during the comparison
}

// Latency is the time of scripts, from the request to the reply.
type Latency struct {
	N            int // scripts that were measured
	Median, Most time.Duration
	Ping         time.Duration // the median time of a ping, which is mostly the network's; 0 if unknown
}

// A Slow is a command from the server's slow log. It has blocked all others.
type Slow struct {
	Command string
	Took    time.Duration
	Ago     time.Duration
}

// Rights are the missing ones.
type Rights struct {
	Known   bool
	Missing []string // that the user lacks, such as +zadd
	Gone    []string // for commands that the server does not have, such as +evalsha
	Refusal error    // the error that has ended the search for missing rights
}

// A Replica is described by its primary, except for its clock.
type Replica struct {
	Address string
	State   string // "online" if all is well
	Lag     int    // seconds since its last message to the primary; -1 if unknown
	Clock   Clock
}

// Keys describes the keys with Lockkeeper's prefix.
type Keys struct {
	Known          bool
	Seen, Total    int64 // keys of the server with any name: that SCAN has passed, and all
	Locks          int
	Counters       Counters
	WrongType      Some // keys
	NoTTL          Some // locks
	UnattendedJobs []UnattendedJob
	FenceAhead     time.Duration // how far the largest fence is ahead of the server's clock, or 0
}

// Some counts names, and keeps the first few.
type Some struct {
	N     int
	Names []string
}

// add adds a name, unless it is among the kept ones: SCAN can return a key twice.
func (s *Some) add(name string) {
	if slices.Contains(s.Names, name) {
		return
	}

	if s.N++; len(s.Names) < 3 {
		s.Names = append(s.Names, name)
	}
}

// An UnattendedJob is a flush job with pending changes and no worker.
type UnattendedJob struct {
	Job     string
	Changes int64
	Since   time.Duration // the age of the first change
}

// A Database is the one of a flush. Its errors name the cause and the fix.
type Database struct {
	Name        string // without a password
	Version     string // such as PostgreSQL 15.4, or "" if unknown
	Open        error  // why the database can't be used, or nil
	Fence       error  // the fault in Lockkeeper's own tables, or nil
	Tables      error  // the faults in the tables of the mappings, or nil
	Other       string // the identity of the job's previous database, if that is another one
	Network     string // the network file system that has the SQLite file, or ""
	User        string
	Settings    store.Settings
	Migrate     string // the command that makes the tables
	DataLost    bool   // Redis has lost the job's data
	Load        string // the command that fills Redis from the rows
	AcceptEmpty string // the command that ends the hold instead, if all mappings have take; otherwise ""

	AcceptRestored string // the command that ends the hold after a restore; "" without such a hold

	UnlockableTables Some // see findUnlockableTables
}
