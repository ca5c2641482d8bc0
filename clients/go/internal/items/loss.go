// Finds data that encoding/json changes or drops without an error, so that the library can refuse it.

package items

import (
	"bytes"
	"cmp"
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// exactDigitsMax is the length up to which a float64 holds every integer.
const exactDigitsMax = 15

// Loss describes a part of the value that [Encode] does not keep, or returns "". It names only types and fields, and no data.
func Loss(value any) string { return lossIn(reflect.ValueOf(value), 0) }

func lossIn(value reflect.Value, depth int) (loss string) {
	// A level of JSON can consist of an interface, a pointer and a struct.
	if !value.IsValid() || depth > 3*depthMax {
		return ""
	} else if encodesItself(value) {
		return lossByPromotion(value)
	}
	switch value.Kind() {
	case reflect.String:
		if !utf8.ValidString(value.String()) {
			return "a string that is not UTF-8; use []byte"
		}
	case reflect.Interface, reflect.Pointer:
		return lossIn(value.Elem(), depth+1)
	case reflect.Slice, reflect.Array:
		isBytes := value.Type().Elem().Kind() == reflect.Uint8
		for i := 0; !isBytes && loss == "" && i < value.Len(); i++ {
			loss = lossIn(value.Index(i), depth+1)
		}
	case reflect.Map:
		for entry := value.MapRange(); loss == "" && entry.Next(); {
			loss = cmp.Or(lossIn(entry.Key(), depth+1), lossIn(entry.Value(), depth+1))
		}
	case reflect.Struct:
		loss = lossByName(value)
		for field, inner := range value.Fields() {
			switch {
			case field.Tag.Get("json") == "-" || inner.IsZero():
			case field.IsExported() || field.Anonymous && reflect.Indirect(inner).Kind() == reflect.Struct:
				loss = cmp.Or(loss, lossIn(inner, depth+1))
			default:
				return fmt.Sprintf("the field %s of %v; export it, or tag it with `json:\"-\"`", field.Name, value.Type())
			}
		}
	}
	return loss
}

// lossByPromotion finds a field that is dropped because the struct has the MarshalJSON of an embedded type, such as time.Time.
func lossByPromotion(value reflect.Value) string {
	if value = reflect.Indirect(value); value.Kind() != reflect.Struct || !value.CanInterface() {
		return ""
	}
	isPromoted, dropped := false, ""
	for field, inner := range value.Fields() {
		if field.Anonymous && inner.CanInterface() && encodesItself(inner) && bytes.Equal(encoded(inner), encoded(value)) {
			isPromoted = true
		} else if field.IsExported() && field.Tag.Get("json") != "-" && !inner.IsZero() {
			dropped = field.Name
		}
	}
	if !isPromoted || dropped == "" {
		return ""
	}
	return fmt.Sprintf("the field %s of %v, which is encoded as its embedded field; give that field a name", dropped, value.Type())
}

// encoded is nil after an error, which [Encode] reports.
func encoded(value reflect.Value) []byte {
	if value.CanAddr() {
		value = value.Addr()
	}
	text, _ := json.Marshal(value.Interface())
	return text
}

// jsonField is a field of a struct, or of one that it embeds. If fields have the same name, only one with the lowest rank is encoded,
// and none if several have that rank.
type jsonField struct {
	rank  int
	isSet bool
}

// lossByName finds a field that is dropped because another one has the same name in JSON.
func lossByName(value reflect.Value) string {
	byName := map[string][]jsonField{}
	addFields(byName, value, 0)
	for name, fields := range byName {
		slices.SortFunc(fields, func(a, b jsonField) int { return a.rank - b.rank })
		if len(fields) == 1 || fields[0].rank < fields[1].rank {
			fields = fields[1:]
		}
		if slices.ContainsFunc(fields, func(field jsonField) bool { return field.isSet }) {
			return fmt.Sprintf("one of the fields of %v that have the name %s; give them different tags", value.Type(), name)
		}
	}
	return ""
}

func addFields(byName map[string][]jsonField, value reflect.Value, depth int) {
	for field, inner := range value.Fields() {
		tag := field.Tag.Get("json")
		name, _, _ := strings.Cut(tag, ",")
		switch embedded := reflect.Indirect(inner); {
		case tag == "-" || depth > depthMax:
		case field.Anonymous && name == "" && embedded.Kind() == reflect.Struct:
			addFields(byName, embedded, depth+1)
		case field.IsExported() && name != "":
			byName[name] = append(byName[name], jsonField{2 * depth, !inner.IsZero()})
		case field.IsExported():
			byName[field.Name] = append(byName[field.Name], jsonField{2*depth + 1, !inner.IsZero()})
		}
	}
}

func encodesItself(value reflect.Value) bool {
	if value.CanAddr() {
		value = value.Addr()
	}
	return value.Type().Implements(reflect.TypeFor[json.Marshaler]()) || value.Type().Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// Unmarshal is like json.Unmarshal, but fails if the target has rounded an integer.
func Unmarshal(text []byte, target any) error {
	err := json.Unmarshal(text, target)
	if err == nil && hasRounded(text, target) {
		return errors.New("a float64 would round a large integer; use int64 or json.Number")
	}
	return err
}

func hasRounded(text []byte, target any) bool {
	stored := longIntegers(text)
	if len(stored) == 0 {
		return false
	}
	// A target that cannot be encoded cannot be checked.
	again, _ := Encode(target)
	decoded := longIntegers(again)
	for integer := range stored {
		float, _ := strconv.ParseFloat(integer, 64)
		if !decoded[integer] && decoded[strconv.FormatFloat(float, 'f', -1, 64)] {
			return true
		}
	}
	return false
}

func longIntegers(text []byte) map[string]bool {
	integers := map[string]bool{}
	for number := range bytes.FieldsFuncSeq(text, func(r rune) bool { return r != '.' && (r < '0' || r > '9') }) {
		if len(number) > exactDigitsMax && isInteger(json.Number(number)) {
			integers[string(number)] = true
		}
	}
	return integers
}
