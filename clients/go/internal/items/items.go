// Package items has the rules for the content of configuration sets, as in clients/spec/formats.md. It sends no requests.
//
// "log.level" is the item with this name, or "level" in the object "log". A set can have both "log" and "log.level".
package items

import (
	"iter"
	"maps"
	"slices"
	"strings"
)

// Items is a JSON object, as [Decode] returns it.
type Items = map[string]any

// Get returns the item with this name, or else the object with this name.
func Get(items Items, name string) (value any, found bool) {
	path := find(items, name)
	value = items
	for _, step := range path {
		value = value.(Items)[step]
	}
	return value, path != nil
}

// Merge adds items. Those that exist are replaced where they are. The result shares objects with more.
func Merge(items, more Items) {
	for path, value := range leaves(more) {
		name := strings.Join(path, ".")
		if isObject(value) && find(items, name) != nil {
			continue
		}
		if old := findIf(items, name, isLeaf); old != nil {
			path = old
		}
		insert(items, path, value)
	}
}

// Override replaces the value of an item, if the item exists. The result shares objects with the value.
func Override(items Items, name string, value any) {
	path := find(items, name)
	if path == nil {
		return
	}
	// An item of the new object may exist with another nesting, and would hide the new value.
	object, _ := value.(Items)
	for inner := range leaves(object) {
		remove(items, findIf(items, name+"."+strings.Join(inner, "."), isLeaf))
	}
	insert(items, path, value)
}

func isObject(value any) bool {
	_, is := value.(Items)
	return is
}

// isLeaf counts an empty object as a value.
func isLeaf(value any) bool {
	object, _ := value.(Items)
	return len(object) == 0
}

// leaves yields the values in the order of their names. A path is valid until the next one.
func leaves(items Items) iter.Seq2[[]string, any] {
	return func(yield func([]string, any) bool) { walk(items, nil, yield) }
}

func walk(items Items, above []string, yield func([]string, any) bool) bool {
	for _, name := range slices.Sorted(maps.Keys(items)) {
		path, value := append(above, name), items[name]
		if isLeaf(value) {
			if !yield(path, value) {
				return false
			}
		} else if !walk(value.(Items), path, yield) {
			return false
		}
	}
	return true
}

func find(items Items, name string) []string {
	if path := findIf(items, name, isLeaf); path != nil {
		return path
	}
	return findIf(items, name, isObject)
}

func findIf(items Items, name string, isWanted func(any) bool) []string {
	if value, has := items[name]; has && isWanted(value) {
		return []string{name}
	}
	for i := range len(name) {
		if name[i] != '.' {
			continue
		}
		if inner, is := items[name[:i]].(Items); is {
			if path := findIf(inner, name[i+1:], isWanted); path != nil {
				return slices.Insert(path, 0, name[:i])
			}
		}
	}
	return nil
}

// insert gives the items of an object dotted names if its name is also needed for a value.
func insert(items Items, path []string, value any) {
	name := path[0]
	old, has := items[name]
	if len(path) > 1 {
		if !has {
			old = Items{}
			items[name] = old
		}
		if inner, is := old.(Items); is {
			insert(inner, path[1:], value)
		} else {
			insert(items, []string{strings.Join(path, ".")}, value)
		}
		return
	}
	items[name] = value
	if displaced, is := old.(Items); is && !isObject(value) {
		for inner, value := range leaves(displaced) {
			dotted := name + "." + strings.Join(inner, ".")
			if _, has := items[dotted]; !has || !isObject(value) {
				insert(items, []string{dotted}, value)
			}
		}
	}
}

// remove also removes the objects around the value that are empty then.
func remove(items Items, path []string) {
	if len(path) == 0 {
		return
	}
	if inner, is := items[path[0]].(Items); is && len(path) > 1 {
		if remove(inner, path[1:]); len(inner) > 0 {
			return
		}
	}
	delete(items, path[0])
}
