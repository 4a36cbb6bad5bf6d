package main

import "net/http"

type Verb string

const (
	Get    Verb = "get"
	List   Verb = "list"
	Create Verb = "create"
	Update Verb = "update"
	Delete Verb = "delete"
	// Touch is an update that changes nothing, so the server answers it without a commit.
	Touch Verb = "touch"
)

// Object is one version of a ConfigMap. No two writes store the same Value. The zero Object stands for an absent one.
type Object struct {
	Key, Value, UID string
	Revision        int64
}

// Op is one request and its response.
type Op struct {
	Server       int
	Verb         Verb
	Key          string
	Expect       string            // the value of the version that the request names as its precondition
	Value        string            // the value that was read, or sent to be stored
	Items        map[string]Object `json:",omitempty"` // the result of a list
	Status       int               // 0 if there was no response
	Revision     int64             // the resourceVersion of the response; 0 for a deletion
	Call, Return int64             // nanoseconds since the start of the recording
}

func (o Op) succeeded() bool { return o.Status/100 == 2 }

// writes reports whether the request changes the object if it succeeds.
func (o Op) writes() bool { return o.Verb == Create || o.Verb == Update || o.Verb == Delete }

// indeterminate reports whether the request may or may not have taken effect.
func (o Op) indeterminate() bool {
	return o.Status == 0 || o.Status == http.StatusTooManyRequests || o.Status/100 == 5
}

type Event struct {
	Type string
	Object
}

// Stream is what one watcher saw from a list until it had to list again, over many connections and servers.
type Stream struct {
	From   int64 // the revision of the list
	Events []Event
}

type History struct {
	Ops     []Op // in order of their return; the last are one list from each server, after all writes
	Streams []*Stream
}
