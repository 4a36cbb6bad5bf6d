#include "checker.hpp"

#include <algorithm>

#include <fmt/format.h>

namespace skiff::sim {
namespace {

using store::Event;
using store::Item;
using store::Op;
using store::Revision;

bool is_volatile_key(std::string_view key) { return key.starts_with(kVolatilePrefix); }

bool has_attribute(const store::ItemPtr& item,
                   const std::pair<std::string, std::string>& attribute) {
  const auto& all = item->attributes;
  return std::find(all.begin(), all.end(), attribute) != all.end();
}

std::string_view abbreviated(std::string_view value) { return value.substr(0, 24); }

}  // namespace

void Checker::add(int host, Version version) {
  const Revision revision = version.item->modified;
  const auto [it, inserted] = committed_.emplace(revision, version);
  if (inserted) return;
  const Version& known = it->second;
  const Item& a = *known.item;
  const Item& b = *version.item;
  if (&a == &b) return;
  if (a.key == b.key && a.value == b.value && a.created == b.created &&
      a.attributes == b.attributes && known.erase == version.erase) {
    return;
  }
  world_.violation("revision-reuse",
                   fmt::format("revision {} is {} = {}{}; on server {} it is {} = {}{}", revision,
                               a.key, abbreviated(a.value), known.erase ? " (erased)" : "", host,
                               b.key, abbreviated(b.value), version.erase ? " (erased)" : ""));
}

void Checker::record_committed(int host, const store::Record& record) {
  add(host, {record.item, record.previous, record.erase});
}

void Checker::record_published(int host, const Event& event) {
  const Revision previous = event.previous ? event.previous->modified : 0;
  add(host, {event.item, previous, event.type == Event::Type::erase});
}

void Checker::acknowledged(int client, const Op& op, const store::ItemPtr& item, CallStart start) {
  world_.count(Count::writes);
  const Revision revision = item->modified;
  if (revision <= start.floor) {
    world_.violation("order", fmt::format("client {}: {} was given revision {}, but {} was "
                                          "acknowledged before it was asked for",
                                          client, op.key, revision, start.floor));
  }
  const auto known = committed_.find(revision);
  if (known == committed_.end()) {
    world_.violation("unseen", fmt::format("client {}: {} was acknowledged at revision {}, which "
                                           "no server has shown",
                                           client, op.key, revision));
  } else if (known->second.item->key != op.key || known->second.item->value != item->value) {
    world_.violation("revision-reuse",
                     fmt::format("client {}: {} was acknowledged at revision {}, which is {}",
                                 client, op.key, revision, known->second.item->key));
  }
  if (!acks_.emplace(revision, op.key).second) {
    world_.violation("revision-reuse", fmt::format("client {}: revision {} was acknowledged twice",
                                                   client, revision));
  }
  floor_ = std::max(floor_, revision);
  if (!is_volatile_key(op.key))
    observations_[op.key].push_back({revision, true, client, start.at, world_.now()});
}

void Checker::refused(int client, const Op& op, Code code, Revision floor) {
  world_.count(Count::rejections);
  if (is_volatile_key(op.key)) return;
  if (!op.puts.empty()) {
    transactions_.erase(op.value);  // it must never appear
    return;
  }
  rejections_.push_back({client, op.key, op.type, op.expect, code, floor, newest()});
}

void Checker::read(Read read, CallStart start) {
  world_.count(read.linearizable ? Count::reads : Count::stale_reads);
  if (read.linearizable) {
    if (read.revision < start.floor) {
      world_.violation("stale-read",
                       fmt::format("client {}: a linearizable read on server {} shows revision {}, "
                                   "but {} was acknowledged before it was asked for",
                                   read.client, read.server, read.revision, start.floor));
    }
    floor_ = std::max(floor_, read.revision);
    const std::string& key = read.range.begin;
    const bool single = read.range.end == key + '\0';
    if (single && !is_volatile_key(key)) {
      observations_[key].push_back({read.revision, false, read.client, start.at, world_.now()});
    }
  }
  read.when = world_.now();
  reads_.push_back(std::move(read));
}

void Checker::watched(Segment segment) { segments_.push_back(std::move(segment)); }

// Replays all versions in order, and checks each read against the state at its revision.
void Checker::check_history() {
  std::sort(reads_.begin(), reads_.end(),
            [](const Read& a, const Read& b) { return a.revision < b.revision; });
  std::map<std::string, const Version*> state;
  auto read = reads_.begin();
  for (const auto& [revision, version] : committed_) {
    for (; read != reads_.end() && read->revision < revision; ++read) check_read(*read, state);
    const std::string& key = version.item->key;
    by_key_[key].push_back(&version);
    const auto before = state.find(key);
    const Revision previous = before == state.end() ? 0 : before->second->item->modified;
    if (previous != version.previous && !is_volatile_key(key)) {
      world_.violation("lost-write",
                       fmt::format("{} at revision {} supersedes revision {}, but the newest "
                                   "before it is {}",
                                   key, revision, version.previous, previous));
    }
    const Revision created = before == state.end() ? revision : before->second->item->created;
    if (version.item->created != created && !is_volatile_key(key)) {
      world_.violation("created", fmt::format("{} at revision {} says it was created at {}, not {}",
                                              key, revision, version.item->created, created));
    }
    if (version.erase) {
      state.erase(key);
    } else {
      state[key] = &version;
    }
  }
  for (; read != reads_.end(); ++read) check_read(*read, state);
}

void Checker::check_read(const Read& read, const std::map<std::string, const Version*>& state) {
  auto it = state.lower_bound(read.range.begin);
  const auto skip = [&] {
    while (it != state.end() && is_volatile_key(it->first)) ++it;
  };
  const auto report = [&](const std::string& key, Revision returned, Revision actual) {
    world_.violation(
        "wrong-state",
        fmt::format("client {} on server {} at revision {}, after {:.3f} s: {} is "
                    "shown at revision {}, but is at {} (0: absent)",
                    read.client, read.server, read.revision,
                    std::chrono::duration<double>(read.when).count(), key, returned, actual));
  };
  for (const auto& item : read.items) {
    if (is_volatile_key(item->key)) continue;
    skip();
    if (it == state.end() || it->first != item->key) {
      const bool missing = it != state.end() && it->first < item->key;
      if (missing) return report(it->first, 0, it->second->item->modified);
      return report(item->key, item->modified, 0);
    }
    const Item& actual = *it->second->item;
    if (actual.modified != item->modified || actual.value != item->value) {
      return report(item->key, item->modified, actual.modified);
    }
    ++it;
  }
  skip();
  if (it != state.end() && read.range.contains(it->first)) {
    report(it->first, 0, it->second->item->modified);
  }
}

// The key must have had the state that the rejection implies at some revision between the last one
// acknowledged before the call and the latest one at its response.
void Checker::check_rejection(const Rejection& rejection) {
  const auto explains_rejection = [&](const Version* version) {
    const bool exists = version != nullptr && !version->erase;
    switch (rejection.code) {
      case Code::not_found:
        return !exists;
      case Code::already_exists:
        return exists;
      default:
        return exists && rejection.expect && version->item->modified != *rejection.expect;
    }
  };
  const auto versions = by_key_.find(rejection.key);
  const Version* current = nullptr;
  if (versions != by_key_.end()) {
    for (const Version* v : versions->second) {
      if (v->item->modified > rejection.high) break;
      if (v->item->modified > rejection.low && explains_rejection(current)) return;
      current = v;
    }
  }
  if (explains_rejection(current)) return;
  world_.violation("stale-refusal",
                   fmt::format("client {}: {} (expected at {}) was refused with {}, which was true "
                               "at no revision from {} to {}",
                               rejection.client, rejection.key,
                               rejection.expect ? std::to_string(*rejection.expect) : "any",
                               name_of(rejection.code), rejection.low, rejection.high));
}

// Linearizability of one key. Its versions have an order already, their revisions; so what is left
// is to place each on the time line, as early as possible, within the call that made it and before
// the end of every call that saw it. (In general this is NP-complete; not with the order given.)
void Checker::check_key(const std::string& key, std::vector<Observation>& observations) {
  const auto& versions = by_key_[key];
  const auto version_of = [&](Revision at) {
    const auto after =
        std::upper_bound(versions.begin(), versions.end(), at,
                         [](Revision r, const Version* v) { return r < v->item->modified; });
    return after == versions.begin() ? Revision{0} : (*std::prev(after))->item->modified;
  };
  for (Observation& s : observations) {
    if (!s.write) s.revision = version_of(s.revision);
  }
  std::stable_sort(
      observations.begin(), observations.end(), [](const Observation& a, const Observation& b) {
        return a.revision != b.revision ? a.revision < b.revision : a.write && !b.write;
      });
  Duration created{};  // earliest creation time of the current version
  Duration latest{};
  Revision current = 0;
  for (const Observation& s : observations) {
    if (s.revision != current) {
      current = s.revision;
      created = latest;
    }
    const Duration at = std::max(created, s.called);
    if (s.write) created = at;
    latest = std::max(latest, at);
    if (at <= s.responded) continue;
    world_.violation("linearizability",
                     fmt::format("client {}: {} {} at revision {} and was answered at {} ns, but "
                                 "what came before it was not there until {} ns",
                                 s.client, s.write ? "wrote" : "saw", key, s.revision,
                                 s.responded.count(), at.count()));
    return;
  }
}

void Checker::check_segment(const Segment& segment) {
  auto event = segment.events.begin();
  auto it = committed_.upper_bound(segment.after);
  for (; it != committed_.end() && it->first <= segment.until; ++it) {
    const Version& v = it->second;
    const bool delivered = event != segment.events.end() && event->revision() == it->first;
    bool wanted = segment.range.contains(v.item->key);
    if (wanted && segment.attribute) {
      const auto old = committed_.find(v.previous);
      wanted = has_attribute(v.item, *segment.attribute) ||
               (v.previous != 0 && old != committed_.end() &&
                has_attribute(old->second.item, *segment.attribute));
      if (is_volatile_key(v.item->key) && delivered) wanted = true;
    }
    if (!wanted && !delivered) continue;
    // On disk a volatile key has only its last version: docs/internals/store.md.
    if (!delivered && is_volatile_key(v.item->key) && it->first <= segment.loaded) continue;
    if (wanted != delivered) {
      world_.violation(wanted ? "watch-gap" : "watch-stray",
                       fmt::format("client {}: a watch after {} up to {} {} revision {} ({})",
                                   segment.client, segment.after, segment.until,
                                   wanted ? "was not given" : "was given", it->first, v.item->key));
      return;
    }
    const Revision previous = event->previous ? event->previous->modified : 0;
    const bool same_previous = previous == v.previous || is_volatile_key(v.item->key);
    if (event->item->value != v.item->value || event->item->key != v.item->key ||
        (event->type == Event::Type::erase) != v.erase || !same_previous) {
      world_.violation("watch-event",
                       fmt::format("client {}: revision {} ({}) was not shown as it "
                                   "is: previous {} instead of {}",
                                   segment.client, it->first, v.item->key, previous, v.previous));
      return;
    }
    ++event;
  }
  if (event != segment.events.end()) {
    world_.violation("watch-stray", fmt::format("client {}: a watch was given revision {}, which "
                                                "does not exist or is beyond its bookmark {}",
                                                segment.client, event->revision(), segment.until));
  }
}

// Each transaction is in the history whole, where its conditions held, and no read saw a part of
// it.
void Checker::check_transactions() {
  const auto& own = by_key_[kTransactionKeys[0]];
  const auto& puts = by_key_[kTransactionKeys[1]];
  const auto& counters = by_key_[kTransactionKeys[2]];
  if (puts.size() != own.size() || counters.size() != own.size()) {
    return world_.violation("transaction", "only a part of a transaction was committed");
  }
  for (std::size_t i = 0; i < own.size(); ++i) {
    const Item &item = *own[i]->item, &put = *puts[i]->item, &counter = *counters[i]->item;
    const auto report = [&](std::string_view what) {
      world_.violation("transaction",
                       fmt::format("the one at revision {} {}", item.modified, what));
    };
    if (put.modified != item.modified + 1 || counter.modified != item.modified + 2 ||
        put.value != item.value || counter.value != fmt::to_string(i + 1)) {
      return report("is not whole");
    }
    const auto sent = transactions_.find(item.value);
    if (sent == transactions_.end()) return report("was refused");
    const store::Increment& increment = sent->second.increments[0];
    if (sent->second.puts[0].expect != puts[i]->previous ||
        i - increment.seen > increment.tolerance) {
      return report("was committed although a condition did not hold");
    }
    const auto read = std::ranges::lower_bound(reads_, item.modified, {}, &Read::revision);
    if (read != reads_.end() && read->revision < counter.modified)
      return report("was read in part");
  }
}

void Checker::finish() {
  check_history();
  check_transactions();
  for (const Rejection& rejection : rejections_) check_rejection(rejection);
  for (auto& [key, observations] : observations_) check_key(key, observations);
  for (const Segment& segment : segments_) check_segment(segment);
}

}  // namespace skiff::sim
