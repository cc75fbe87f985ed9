package main

import (
	"encoding/hex"
	"fmt"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"annals.example/annals"
)

// native converts a value of the suite to the type that a user would pass.
func native(value any) any {
	switch v := value.(type) {
	case []any:
		return each(v, native)
	case object:
		if entries, ok := v["map"].([]any); ok {
			out := map[any]any{}
			for _, entry := range entries {
				out[native(entry.([]any)[0])] = native(entry.([]any)[1])
			}
			return out
		}
		for kind, text := range v {
			return scalar(kind, text.(string))
		}
	}
	return value
}

func scalar(kind, text string) any {
	switch kind {
	case "long":
		return must(strconv.ParseInt(text, 10, 64))
	case "bigint":
		n, _ := new(big.Int).SetString(text, 10)
		return n
	case "double":
		return must(strconv.ParseFloat(text, 64))
	case "float":
		return float32(must(strconv.ParseFloat(text, 32)))
	case "bigdec":
		return annals.MustDecimal(text)
	case "instant":
		return time.UnixMilli(must(strconv.ParseInt(text, 10, 64)))
	case "uuid":
		return uuid.MustParse(text)
	case "uri":
		return annals.URI(text)
	case "bytes":
		return must(hex.DecodeString(text))
	case "keyword":
		return annals.Keyword(text)
	case "symbol":
		return annals.Symbol(text)
	case "edn":
		return annals.EDN(text)
	}
	panic("unknown kind of value " + kind)
}

// tagged converts a result to a value of the suite.
func tagged(value any) any {
	text := func(kind string) any { return object{kind: fmt.Sprint(value)} }
	float := func(kind string) any { return object{kind: strings.Replace(fmt.Sprint(value), "Inf", "Infinity", 1)} }
	switch v := value.(type) {
	case nil, bool, string:
		return v
	case int64:
		return text("long")
	case *big.Int:
		return text("bigint")
	case float64:
		return float("double")
	case float32:
		return float("float")
	case annals.Decimal:
		return text("bigdec")
	case time.Time:
		return object{"instant": fmt.Sprint(v.UnixMilli())}
	case uuid.UUID:
		return text("uuid")
	case annals.URI:
		return text("uri")
	case []byte:
		return object{"bytes": hex.EncodeToString(v)}
	case annals.Keyword:
		return text("keyword")
	case annals.Symbol:
		return text("symbol")
	case annals.EDN:
		return text("edn")
	case annals.Char:
		return object{"char": string(rune(v))}
	case annals.Tagged:
		return object{"tagged": []any{v.Tag, tagged(v.Value)}}
	case []any:
		return each(v, tagged)
	case annals.Set:
		return object{"set": each(v, tagged)}
	case annals.Map:
		return object{"map": each(v, func(pair [2]any) any { return tagged(pair[:]) })}
	case annals.Entity:
		var pairs annals.Map
		for key, value := range v {
			pairs = append(pairs, [2]any{annals.Keyword(key), value})
		}
		return tagged(pairs)
	}
	panic(fmt.Sprintf("unexpected result of type %T", value))
}

func each[A, B any](list []A, convert func(A) B) []B {
	out := make([]B, len(list))
	for i, item := range list {
		out[i] = convert(item)
	}
	return out
}

func must[V any](value V, err error) V {
	if err != nil {
		panic(err)
	}
	return value
}
