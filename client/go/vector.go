package annals

import (
	"encoding/binary"
	"math"
)

// float32Overflow is the smallest magnitude that rounds to infinity as a float32.
const float32Overflow = 0x1p128 - 0x1p103

// Vector packs numbers as little-endian float32, for an attribute of type bytes and the query functions cosine, dot
// and l2. It fails with [InvalidArgument] if there are none, or if one is NaN, infinite or too large for float32.
func Vector[F ~float32 | ~float64](values []F) ([]byte, error) {
	if err := checkVector(values); err != nil {
		return nil, err
	}
	data := make([]byte, 0, 4*len(values))
	for _, value := range values {
		data = binary.LittleEndian.AppendUint32(data, math.Float32bits(float32(value)))
	}
	return data, nil
}

// Floats unpacks a vector. It fails with [InvalidArgument] for bytes that [Vector] cannot have returned.
func Floats(data []byte) ([]float32, error) {
	if len(data)%4 != 0 {
		return nil, invalid("the length of a vector must be a multiple of 4 bytes, but it is %d", len(data))
	}
	values := make([]float32, len(data)/4)
	for i := range values {
		values[i] = math.Float32frombits(binary.LittleEndian.Uint32(data[4*i:]))
	}
	if err := checkVector(values); err != nil {
		return nil, err
	}
	return values, nil
}

func checkVector[F ~float32 | ~float64](values []F) error {
	if len(values) == 0 {
		return invalid("a vector cannot be empty")
	}
	for i, value := range values {
		if x := float64(value); math.IsNaN(x) || math.Abs(x) >= float32Overflow {
			return invalid("element %d of the vector is %v, which is not a finite float32", i, value)
		}
	}
	return nil
}
