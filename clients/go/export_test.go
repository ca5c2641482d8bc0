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
