package stream

import (
	"encoding/json"

	"fairlead.dev/fairlead/internal/telemetry"
)

// MaxSamples is the largest number of samples or log entries in a proxy's message.
const MaxSamples = 200_000

// A decoder reads only the fields that a sender may set. Three bytes of JSON can become a list
// element of hundreds of bytes, so a limit on the size of a message does not bound its memory.
type decoder func([]byte) (Message, error)

// decodeFromServer returns the server's Error as an error.
func decodeFromServer(data []byte) (Message, error) {
	var m Message
	if err := json.Unmarshal(data, &m); err != nil {
		return Message{}, err
	}
	if m.Error != nil {
		return Message{}, m.Error
	}
	return m, nil
}

func decodeFromClient(data []byte) (Message, error) {
	var m struct {
		Request *Request
		Token   string
	}
	err := json.Unmarshal(data, &m)
	return Message{Request: m.Request, Token: m.Token}, err
}

// decodeFromProxy decodes the fields that a proxy may send. It counts the samples and log entries first, so that a
// compromised proxy cannot exhaust the manager's memory with a huge list.
func decodeFromProxy(data []byte) (Message, error) {
	var sizes struct {
		Report struct{ Samples boundedList }
		Logs   struct{ Entries boundedList }
	}
	if err := json.Unmarshal(data, &sizes); err != nil {
		return Message{}, err
	}

	var m struct {
		Token        string
		Report       *Report
		Logs         *telemetry.LogBatch
		Subscription uint64
	}
	err := json.Unmarshal(data, &m)
	return Message{Token: m.Token, Report: m.Report, Logs: m.Logs, Subscription: m.Subscription}, err
}

// boundedList checks the length of a list of objects without storing them.
type boundedList struct{}

// UnmarshalJSON refuses a list with more than MaxSamples elements, and stores nothing. It runs before a
// proxy's message is decoded, so that a compromised proxy cannot exhaust the manager's memory.
func (*boundedList) UnmarshalJSON(data []byte) error {
	var elements []struct{}
	if err := json.Unmarshal(data, &elements); err != nil {
		return err
	}
	if len(elements) > MaxSamples {
		return Refuse("the message has more than %d samples or log entries", MaxSamples)
	}
	return nil
}
