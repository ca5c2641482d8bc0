// Tests of the warning about rounded integers.

package items

import (
	"log"
	"strings"
	"testing"
)

func TestARoundedIntegerIsLoggedOnce(t *testing.T) {
	var logged strings.Builder
	defer log.SetOutput(log.Writer())
	log.SetOutput(&logged)
	roundingTypes.Clear()
	for _, step := range []struct {
		text      string
		target    any
		lineCount int
	}{
		{`[9007199254740992, "9007199254740995", 0.12345678901234567891]`, new(any), 0},
		{`{"id": 9007199254740993}`, new(struct{ ID int64 }), 0},
		{`{"id": 9007199254740993}`, new(struct{}), 0},
		{`{"id": 9007199254740993}`, new(map[string]any), 1},
		{`{"id": 9007199254740993}`, new(map[string]any), 1},
		{`-1234567890123456789`, new(any), 2},
	} {
		if err := Unmarshal([]byte(step.text), step.target); err != nil || strings.Count(logged.String(), "\n") != step.lineCount {
			t.Fatalf("%s into %T: %v; log: %s", step.text, step.target, err, &logged)
		}
	}
}
