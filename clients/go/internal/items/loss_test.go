// Tests of the error for rounded integers.

package items

import "testing"

func TestARoundedIntegerIsAnError(t *testing.T) {
	for _, step := range []struct {
		text      string
		target    any
		isRounded bool
	}{
		{`[9007199254740992, "9007199254740995", 0.12345678901234567891]`, new(any), false},
		{`{"id": 9007199254740993}`, new(struct{ ID int64 }), false},
		{`{"id": 9007199254740993}`, new(struct{}), false},
		{`{"id": 9007199254740993}`, new(map[string]any), true},
		{`-1234567890123456789`, new(any), true},
	} {
		if err := Unmarshal([]byte(step.text), step.target); (err != nil) != step.isRounded {
			t.Fatalf("%s into %T: %v", step.text, step.target, err)
		}
	}
}
