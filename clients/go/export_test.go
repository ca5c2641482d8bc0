// Exports private items to the tests in the package tenure_test.

package tenure

// Changed is tested directly, because a ConfigReader also polls, which would hide a missed event.
var Changed = (*Client).changed

// PendingEntryCount returns how many requests to enter a queue the session checks in each round.
func PendingEntryCount(s *Session) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.orphans)
}

// Suspend takes a quarter of the TTL from the lease of a lock without firing its timer, as a suspension of the machine does.
func Suspend(l *Lock) {
	lease := l.session.Lease
	lease.mu.Lock()
	defer lease.mu.Unlock()
	lease.deadline -= lease.ttl / 4
}

// SuspendSlot is like Suspend.
func SuspendSlot(s *Slot) { Suspend(s.lock) }

// EntryGroupCount returns how many groups of callers have not entered the queue of a lock yet.
func EntryGroupCount(s *Session, name string) int {
	s.mu.Lock()
	l := s.localQueues[name]
	s.mu.Unlock()
	if l == nil {
		return 0
	}
	l.entryOrder.mu.Lock()
	defer l.entryOrder.mu.Unlock()
	return l.entryOrder.groups.Len()
}

// MoveTo does at once what a client does after about a minute.
var MoveTo = (*Client).moveTo

// SuspectMember does what any slow or failed call does. It returns false if no stream for renewals was idle.
func SuspectMember(c *Client) bool {
	m, _ := c.member()
	wasIdle := len(m.idle) > 0
	m.suspect()
	return wasIdle && len(m.idle) == 0
}
