package simtest

import (
	"encoding/gob"
	"errors"
	"runtime"
	"strings"
)

// A Fault is a value that cannot be encoded or decoded. Its text says how it fails, such as "panic in decode".
type Fault string

func init() { gob.Register(Fault("")) }

func (f Fault) GobEncode() ([]byte, error) { return []byte(f), f.fail("encode") }

func (f *Fault) GobDecode(text []byte) error {
	*f = Fault(text)
	err := f.fail("decode")
	*f = Fault(strings.TrimSuffix(string(text), " reply")) // it fails the next time
	return err
}

func (f Fault) fail(operation string) error {
	switch string(f) {
	case operation:
		return errors.New("it has a fault")
	case "panic in " + operation:
		panic("it has a fault")
	case "exit in " + operation:
		runtime.Goexit()
	}
	return nil
}
