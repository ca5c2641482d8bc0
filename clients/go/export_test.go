// Internals for the tests.

package tenure

// Changed is tested directly, because a ConfigReader also polls, which would hide a missed event.
var Changed = (*Client).changed

// DoubtCount returns how many requests to enter a queue the session checks in each round.
func DoubtCount(s *Session) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.strays)
}
