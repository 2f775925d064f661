// Large values and long names. The history has them in a short form, such as "explorer-1.7~500000", and the wire in full.

package main

import (
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
)

const sizeMark = "~"

// enlarged returns the short form of a text of this many bytes.
func enlarged(tag string, size int) string {
	return tag + sizeMark + strconv.Itoa(size)
}

// fullLength returns the number of bytes that a text has on the wire.
func fullLength(short string) int {
	if _, digits, isLarge := strings.Cut(short, sizeMark); isLarge {
		size, _ := strconv.Atoi(digits)
		return size
	}
	return len(short)
}

// expand returns the full form. Its filling depends on the tag, so that parts of another value do not fit.
func expand(short string) string {
	tag, _, isLarge := strings.Cut(short, sizeMark)
	if !isLarge {
		return short
	}
	filling := fmt.Sprintf("%08x.", crc32.ChecksumIEEE([]byte(tag)))
	size := fullLength(short)
	return (tag + sizeMark + strings.Repeat(filling, size/len(filling)))[:size]
}

// shorten undoes expand. A text that expand cannot have made gets a short form that no client has written.
func shorten(full string) string {
	tag, _, isLarge := strings.Cut(full, sizeMark)
	if !isLarge {
		return full
	}
	if short := enlarged(tag, len(full)); expand(short) == full {
		return short
	}
	return tag + " (damaged)"
}
