// Internals for the tests.

package tenure

// Changed is tested directly, because a ConfigReader also polls, which would hide a missed event.
var Changed = (*Client).changed
