package flushstate

// Unseen says what a flush can't notice on a server that hides fields of INFO from scripts, one phrase for each field.
// The job then goes on with the protections that remain.
func (s Server) Unseen() (phrases []string) {
	if s.RunID == "" {
		phrases = append(phrases, "a failover during a scan, which can then miss keys until the next scan (run_id)")
	}
	if s.StartedBy == 0 {
		phrases = append(phrases, "whether a loss of under 90 s comes from a snapshot, so it reports the loss and does not halt (uptime_in_seconds)")
	}
	if s.Stream == "" {
		phrases = append(phrases, "a failover while it reads a batch, which can leave rows newer than their keys without a report (master_replid)")
	}
	return phrases
}
