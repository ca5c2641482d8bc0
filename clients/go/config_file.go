// The file in which a reader keeps the last version of a configuration set.

package tenure

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/tenure/tenure/clients/go/internal/items"
)

// save writes the file unless it has this content.
func (r *ConfigReader) save(read chain) {
	if r.file == "" {
		return
	}
	var content any = read.config.items
	if _, hasEnd := read.layers.nextEnd(time.Time{}); hasEnd {
		content = []any{content, read.layers}
	}
	// The items were decoded from JSON.
	text, _ := json.MarshalIndent(content, "", "  ")
	if saved, err := os.ReadFile(r.file); err == nil && bytes.Equal(saved, text) {
		return
	}
	if err := replaceFile(r.file, text); err != nil {
		r.client.log.Warn("cannot save the configuration", "file", r.file, "error", err)
	}
}

func loadConfig(file string) (saved layers, age time.Duration, err error) {
	text, readErr := os.ReadFile(file)
	info, statErr := os.Stat(file)
	if err := cmp.Or(readErr, statErr); err != nil {
		return nil, 0, err
	}
	age = max(time.Since(info.ModTime()), 0)
	if !bytes.HasPrefix(bytes.TrimSpace(text), []byte("[")) {
		all, err := items.Decode(text)
		return layers{{Items: all}}, age, err
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	if err := decoder.Decode(&[2]any{nil, &saved}); err != nil || len(saved) == 0 {
		return nil, 0, cmp.Or(err, errors.New("the file has no configuration set"))
	}
	for _, o := range saved.overrides() {
		if o.EndsUnixMs != 0 {
			o.end = time.UnixMilli(o.EndsUnixMs)
		}
	}
	return saved, age, nil
}

// replaceFile writes a file atomically. Only the owner can read a new one, because it may have passwords.
func replaceFile(file string, content []byte) error {
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}
	temporary, err := os.CreateTemp(filepath.Dir(file), "."+filepath.Base(file)+".*")
	if err != nil {
		return err
	}
	defer os.Remove(temporary.Name())
	_, err = temporary.Write(content)
	if old, statErr := os.Stat(file); statErr == nil {
		err = errors.Join(err, temporary.Chmod(old.Mode()))
	}
	if err := errors.Join(err, temporary.Sync(), temporary.Close()); err != nil {
		return err
	}
	return os.Rename(temporary.Name(), file)
}
