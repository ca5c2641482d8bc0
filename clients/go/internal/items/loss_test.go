// Tests of the errors for dropped fields and rounded integers.

package items

import (
	"testing"
	"time"
)

func TestADroppedFieldIsALoss(t *testing.T) {
	type A struct{ ID string }
	type B struct{ ID string }
	type both struct {
		A
		B
	}
	type shadowing struct {
		A
		ID string
	}
	type dated struct {
		time.Time
		Note string
	}
	for _, step := range []struct {
		value  any
		isLoss bool
	}{
		{both{}, false},
		{both{A: A{"a"}}, true},
		{shadowing{ID: "outer"}, false},
		{shadowing{A{"inner"}, "outer"}, true},
		{dated{Time: time.Now()}, false},
		{&dated{time.Now(), "note"}, true},
		{map[string]any{"at": time.Now(), "no": (*time.Time)(nil)}, false},
	} {
		if loss := Loss(step.value); (loss != "") != step.isLoss {
			t.Errorf("%#v: %q", step.value, loss)
		}
	}
}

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
