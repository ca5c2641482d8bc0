// Reads and writes JSON within the limits of the readers in all languages.

package items

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// depthMax is the limit of the reader for Rust.
	depthMax = 127
	// An override beyond these limits is a string.
	overrideDepthMax, overrideNameBytesMax = 100, 4096
)

// Encode returns compact JSON. Unlike json.Marshal, it does not escape HTML, which would count towards limits.
func Encode(value any) ([]byte, error) {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(value)
	return bytes.TrimSuffix(text.Bytes(), []byte("\n")), err
}

// Decode reads an object. Its numbers are of the type json.Number, so that they keep all digits.
func Decode(text []byte) (Items, error) {
	if !utf8.Valid(text) {
		return nil, errors.New("it is not UTF-8")
	}
	var value any
	decoder := newDecoder(text)
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	} else if _, err := decoder.Token(); err != io.EOF {
		return nil, errors.New("it has text after the first value")
	} else if !isObject(value) {
		return nil, errors.New("it is another kind of JSON value")
	}
	return value.(Items), check(value, 1)
}

func newDecoder(text []byte) *json.Decoder {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	return decoder
}

// check refuses what the reader for Rust refuses.
func check(value any, depth int) error {
	var inner []any
	switch value := value.(type) {
	case Items:
		for name, value := range value {
			if name == "$serde_json::private::RawValue" {
				return fmt.Errorf("the name %s is reserved", name)
			}
			inner = append(inner, value)
		}
	case []any:
		inner = value
	case json.Number:
		if _, err := value.Float64(); err != nil {
			return errors.New("it has a number that is too large")
		}
		return nil
	default:
		return nil
	}
	if depth > depthMax {
		return fmt.Errorf("it has more than %d levels", depthMax)
	}
	for _, value := range inner {
		if err := check(value, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// Clone copies a decoded value with all its objects and lists.
func Clone[T any](value T) T {
	switch value := any(value).(type) {
	case Items:
		clone := make(Items, len(value))
		for name, inner := range value {
			clone[name] = Clone(inner)
		}
		return any(clone).(T)
	case []any:
		clone := make([]any, len(value))
		for i, inner := range value {
			clone[i] = Clone(inner)
		}
		return any(clone).(T)
	}
	return value
}

// Typed reads the value of an override. People may have typed it, so all that is not plainly JSON is a string.
func Typed(text string) any {
	if !json.Valid([]byte(text)) {
		return text
	}
	reader := typedReader{newDecoder([]byte(text)), map[[sha256.Size]byte]bool{}}
	value, isValid := reader.value(new(""), 0)
	if number, is := value.(json.Number); !isValid || is && usualForm(number) != text {
		return text
	}
	return value
}

// typedReader reads valid JSON, and refuses it if it sets an item twice.
type typedReader struct {
	*json.Decoder
	// seen has hashes, because all names together can be far larger than the text.
	seen map[[sha256.Size]byte]bool
}

// value gets the beginning of the names of its items. That is nil in a list, because a list is one item.
func (r typedReader) value(prefix *string, depth int) (value any, isValid bool) {
	token, err := r.Token()
	if err != nil || depth > overrideDepthMax {
		return nil, false
	}
	switch token {
	case json.Delim('{'):
		return r.object(prefix, depth)
	case json.Delim('['):
		list := []any{}
		for r.More() {
			if value, isValid = r.value(nil, depth+1); !isValid {
				return nil, false
			}
			list = append(list, value)
		}
		_, err = r.Token()
		return list, err == nil
	}
	if number, is := token.(json.Number); is && !isExact(number) {
		_, err := number.Float64()
		return string(number), err == nil
	}
	return token, true
}

func (r typedReader) object(prefix *string, depth int) (any, bool) {
	object := Items{}
	for r.More() {
		token, _ := r.Token()
		name, _ := token.(string)
		var dotted *string
		if prefix != nil {
			dotted = new(*prefix + name + ".")
		}
		if _, isTwice := object[name]; isTwice || dotted != nil && len(*dotted)-1 > overrideNameBytesMax {
			return nil, false
		}
		value, isValid := r.value(dotted, depth+1)
		if isValid && dotted != nil && isLeaf(value) {
			hash := sha256.Sum256([]byte(*dotted))
			isValid, r.seen[hash] = !r.seen[hash], true
		}
		if !isValid {
			return nil, false
		}
		object[name] = value
	}
	_, err := r.Token()
	return object, err == nil
}

func isInteger(number json.Number) bool { return !strings.ContainsAny(string(number), ".eE") }

// isExact says whether 64 bits hold all digits of a number.
func isExact(number json.Number) bool {
	if isInteger(number) {
		_, signed := number.Int64()
		_, unsigned := strconv.ParseUint(string(number), 10, 64)
		return signed == nil || unsigned == nil
	}
	float, err := number.Float64()
	digits := significantDigits(string(number))
	// Programs write as few digits as possible, or a fixed count of up to 17.
	hasDigits := func(precision int) bool {
		return significantDigits(strconv.FormatFloat(float, 'e', precision, 64)) == digits
	}
	return err == nil && (hasDigits(-1) || hasDigits(min(max(len(digits), 1), 17)-1))
}

func significantDigits(number string) string {
	digits, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.ReplaceAll(digits, ".", ""), "-0")
}

// usualForm returns a number as the program tenure writes it.
func usualForm(number json.Number) string {
	if isInteger(number) && number != "-0" {
		return string(number)
	}
	float, _ := number.Float64()
	if size := math.Abs(float); size != 0 && (size < 1e-5 || size >= 1e16) {
		return strings.Replace(strconv.FormatFloat(float, 'e', -1, 64), "e-0", "e-", 1)
	}
	text := strconv.FormatFloat(float, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text
}
