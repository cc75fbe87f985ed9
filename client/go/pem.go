package annals

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"strings"
)

const pemBegin = "-----BEGIN "

var (
	pemBlock  = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END `)
	lineBreak = regexp.MustCompile(`\\+[nrt]?|\s`)
	surelyKey = regexp.MustCompile(`-----|annals_[0-9a-f_]{40}`)
	// A JWT, hexadecimal digits, base64 (which has more capitals than a path), or KEY:SECRET.
	likeAKey  = regexp.MustCompile(`eyJ|[0-9A-Za-z]{40}|([A-Z][^A-Z]*){8}|:\d*[^\d/\\:][^:]*$`)
	extension = regexp.MustCompile(`\.[A-Za-z]{2,4}$`)
)

// isPEMText reports whether a setting that names a PEM file holds the text itself.
func isPEMText(value string) bool { return strings.Contains(value, pemBegin) }

// shown returns a value that the user gave as an error may show it: unchanged, unless it may be a key.
func shown(value string) string {
	switch {
	case isPEMText(value):
		return "(PEM text)"
	case surelyKey.MatchString(value), likeAKey.MatchString(value) && !extension.MatchString(value):
		return "(not shown)"
	}
	return value
}

// readFile is [os.ReadFile] for a path that may be a misplaced key.
func readFile(path string) ([]byte, error) {
	contents, err := os.ReadFile(path)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		failed.Path = shown(path)
	}
	return contents, err
}

// readPEM returns the contents of the file that a setting names, or its text. Of text, it drops what surrounds the
// blocks, and restores the line breaks that a platform has escaped or replaced.
func readPEM(setting, value string) (text []byte, err error) {
	if !isPEMText(value) {
		if text, err = readFile(value); err != nil {
			return nil, fmt.Errorf("%s is neither PEM text nor a readable file: %w", setting, err)
		}
		return text, nil
	}
	blocks := pemBlock.FindAllStringSubmatch(value, -1)
	if len(blocks) != strings.Count(value, pemBegin) {
		return nil, fmt.Errorf("%s (PEM text): a block is truncated or corrupt", setting)
	}
	for _, block := range blocks {
		label, body := block[1], lineBreak.ReplaceAllString(block[2], "")
		text = fmt.Appendf(text, "%s%s-----\n%s\n-----END %s-----\n", pemBegin, label, body, label)
	}
	return text, nil
}
