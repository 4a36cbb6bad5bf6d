package main

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"
)

// Violations holds the examples of each kind of violation.
type Violations map[string][]string

func (v Violations) add(kind string, example ...any) {
	v[kind] = append(v[kind], fmt.Sprintf("%+v", example))
}

func check(h History) Violations {
	v := Violations{}
	checkStatuses(h, v)
	checkRegisters(h, v)
	checkStreams(h, v)
	checkRevisionOrder(h, v)
	return v
}

func checkStatuses(h History, v Violations) {
	for _, o := range h.Ops {
		refused := o.Status == http.StatusNotFound && o.Verb != List && o.Verb != Create ||
			o.Status == http.StatusConflict && o.Verb != List && o.Verb != Get
		if !o.succeeded() && !o.indeterminate() && !refused {
			v.add("unexpected status", o)
		}
	}
}

// step is an operation on one key. It requires that the value is want, or with negate that it is not. "" is absent.
type step struct {
	want, set     string
	negate, write bool
}

var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		s := input.(step)
		if s.write {
			return state == s.want, s.set
		}
		return (state == s.want) != s.negate, state
	},
}

// firstSeen returns when each value was first returned by a read.
func firstSeen(h History) map[string]int64 {
	seen := map[string]int64{}
	for _, o := range slices.Backward(h.Ops) {
		if o.succeeded() && o.Verb == Get {
			seen[o.Value] = o.Return
		}
		for _, item := range o.Items {
			seen[item.Value] = o.Return
		}
		if o.succeeded() && o.writes() && o.Expect != "" {
			seen[o.Expect] = o.Return
		}
	}
	delete(seen, "") // the value of kube-root-ca.crt, and of every deletion
	return seen
}

// checkRegisters checks each key with Porcupine. Writes are conditional and values unique, so an indeterminate write took
// effect exactly if its value was seen, at the latest by the final lists. An indeterminate deletion took effect if its value
// is gone and no other write replaced it.
func checkRegisters(h History, v Violations) {
	seen, last := firstSeen(h), h.Ops[len(h.Ops)-1]
	accountedFor, byKey := map[string]bool{}, map[string][]porcupine.Operation{}
	for _, item := range last.Items {
		accountedFor[item.Value] = true
	}
	for _, o := range h.Ops {
		if o.Key != "" {
			byKey[o.Key] = nil
		}
		if o.writes() && (o.succeeded() || o.indeterminate() && seen[o.Value] != 0) {
			accountedFor[o.Expect] = true
		}
	}
	add := func(key string, o Op, s step) {
		byKey[key] = append(byKey[key], porcupine.Operation{Input: s, Call: o.Call, Return: o.Return})
	}
	for _, o := range slices.SortedFunc(slices.Values(h.Ops), func(a, b Op) int { return cmp.Compare(a.Call, b.Call) }) {
		write := step{want: o.Expect, set: o.Value, write: true}
		switch {
		case o.indeterminate() && o.Verb == Delete && !accountedFor[o.Expect]:
			accountedFor[o.Expect], o.Return = true, last.Return
			add(o.Key, o, write)
		case o.indeterminate() && o.writes() && seen[o.Value] != 0:
			o.Return = seen[o.Value]
			add(o.Key, o, write)
		case o.indeterminate():
		case o.Verb == List:
			for key := range byKey {
				add(key, o, step{want: o.Items[key].Value})
			}
		case o.Status == http.StatusNotFound:
			add(o.Key, o, step{})
		case o.Status == http.StatusConflict:
			add(o.Key, o, step{want: o.Expect, negate: true})
		case o.writes():
			add(o.Key, o, write)
		default:
			add(o.Key, o, step{want: o.Value})
		}
	}
	for key, ops := range byKey {
		if verdict := porcupine.CheckOperationsTimeout(register, ops, 2*time.Minute); verdict != porcupine.Ok {
			v.add("not linearizable", key, verdict)
		}
	}
}

// changedRevisions returns, in order, the revisions of all changes that any client or watcher saw.
func changedRevisions(h History, v Violations) []int64 {
	changes := map[int64]Event{}
	note := func(e Event) {
		old, found := changes[e.Revision]
		if found && (old.Key != e.Key || old.Value != e.Value || (old.Type == "DELETED") != (e.Type == "DELETED")) {
			v.add("two changes with one revision", old, e)
		}
		changes[e.Revision] = e
	}
	for _, o := range h.Ops {
		if o.succeeded() && o.Verb != List && o.Verb != Delete {
			note(Event{Object: Object{Key: o.Key, Value: o.Value, Revision: o.Revision}})
		}
	}
	for _, s := range h.Streams {
		for _, e := range s.Events {
			if e.Type != "BOOKMARK" {
				note(e)
			}
		}
	}
	return slices.Sorted(maps.Keys(changes))
}

// checkStreams checks that each watcher saw every change once and in order, and that lists agree with it.
func checkStreams(h History, v Violations) {
	revisions := changedRevisions(h, v)
	changesUpTo := func(revision int64) int {
		return sort.Search(len(revisions), func(i int) bool { return revisions[i] > revision })
	}
	lists := map[int64][]Op{}
	for _, o := range h.Ops {
		if o.succeeded() && o.Verb == List {
			lists[o.Revision] = append(lists[o.Revision], o)
		}
	}
	for _, s := range h.Streams {
		at, state := s.From, maps.Clone(lists[s.From][0].Items)
		if state == nil {
			state = map[string]Object{}
		}
		for _, e := range s.Events {
			_, exists := state[e.Key]
			passed, bookmark := changesUpTo(e.Revision)-changesUpTo(at), e.Type == "BOOKMARK"
			switch {
			case bookmark && e.Revision < at:
				v.add("bookmark behind the events", at, e)
			case bookmark && passed > 0:
				v.add("bookmark ahead of the events", at, e)
			case bookmark:
			case e.Revision <= at:
				v.add("event repeated or out of order", at, e)
			case passed != 1:
				v.add("event missing", at, e)
			case exists == (e.Type == "ADDED"):
				v.add("wrong event type", e)
			}
			at = e.Revision
			if e.Type == "DELETED" {
				delete(state, e.Key)
			} else if !bookmark {
				state[e.Key] = e.Object
			}
			for _, list := range lists[at] {
				if !maps.Equal(list.Items, state) {
					v.add("list differs from the watch at its revision", at)
				}
			}
		}
	}
}

// checkRevisionOrder checks the order across keys: a list or write that starts after revision R was returned has R or later.
func checkRevisionOrder(h History, v Violations) {
	newest := make([]int64, len(h.Ops)+1) // newest[i] is the highest revision that the first i requests returned
	for i, o := range h.Ops {
		newest[i+1] = newest[i]
		if o.succeeded() {
			newest[i+1] = max(newest[i], o.Revision)
		}
	}
	for _, o := range h.Ops {
		returned := sort.Search(len(h.Ops), func(i int) bool { return h.Ops[i].Return >= o.Call })
		if o.succeeded() && (o.Verb == List || o.Verb == Create || o.Verb == Update) && o.Revision < newest[returned] {
			v.add("revision older than one that was returned before", o.Verb, o.Server, o.Call, o.Revision, newest[returned])
		}
	}
}
