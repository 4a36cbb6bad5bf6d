package main

import (
	"net/http"
	"slices"
)

// find returns the first request at or after index from that matches, if there is one.
func find(h History, from int, matches func(Op) bool) *Op {
	if i := slices.IndexFunc(h.Ops[from:], matches); i >= 0 {
		return &h.Ops[from+i]
	}
	return &Op{}
}

func successful(verb Verb) func(Op) bool {
	return func(o Op) bool { return o.Verb == verb && o.succeeded() }
}

// twoEvents returns the longest stream, and the index of two consecutive changes near its middle.
func twoEvents(h History) (*Stream, int) {
	s := slices.MaxFunc(h.Streams, func(a, b *Stream) int { return len(a.Events) - len(b.Events) })
	i := len(s.Events) / 2
	for s.Events[i].Type == "BOOKMARK" || s.Events[i+1].Type == "BOOKMARK" {
		i++
	}
	return s, i
}

// mutations each turn a correct history into one that the checker must reject.
var mutations = map[string]func(h History){
	"stale read": func(h History) {
		late := find(h, len(h.Ops)/2, successful(Get))
		early := find(h, 0, func(o Op) bool { return successful(Get)(o) && o.Key == late.Key })
		late.Value, late.Revision = early.Value, early.Revision
	},
	"stale update that changes nothing": func(h History) {
		find(h, 0, func(o Op) bool { return o.Verb == Touch && o.Status == http.StatusConflict }).Status = http.StatusOK
	},
	"two winners of one update": func(h History) {
		find(h, 0, func(o Op) bool { return o.Verb == Update && o.Status == http.StatusConflict }).Status = http.StatusOK
	},
	"refused update took effect":   func(h History) { find(h, len(h.Ops)/4, successful(Update)).Status = http.StatusConflict },
	"refused deletion took effect": func(h History) { find(h, 0, successful(Delete)).Status = http.StatusNotFound },
	"lost event": func(h History) {
		s, i := twoEvents(h)
		s.Events = slices.Delete(s.Events, i, i+1)
	},
	"repeated event": func(h History) {
		s, i := twoEvents(h)
		s.Events = slices.Insert(s.Events, i, s.Events[i])
	},
	"swapped events": func(h History) {
		s, i := twoEvents(h)
		s.Events[i], s.Events[i+1] = s.Events[i+1], s.Events[i]
	},
	"early bookmark": func(h History) {
		s, i := twoEvents(h)
		s.Events[i].Type = "BOOKMARK"
	},
}
