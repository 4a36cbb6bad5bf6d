// Converts the store's records into object change history.
#include <deque>
#include <map>

#include "conversion.hpp"
#include "errors.hpp"
#include "keys.hpp"
#include "read/read.hpp"

namespace skiff::registry {
namespace {

constexpr std::size_t kChunk = 500;

// The key range of one resource in a history request.
struct Part {
  api::ResourcePtr resource;
  store::Range range;
};

std::vector<Part> parts_of(Core& core, const Target& target) {
  std::vector<Part> parts;
  if (target.resource) {
    parts.push_back({target.resource,
                     target.name.empty()
                         ? keys::range(*target.resource, target.ns)
                         : store::Range::key(keys::of(*target.resource, target.ns, target.name))});
    return parts;
  }
  for (const api::ResourcePtr& served : core.catalog.all()) {
    const api::Resource& r = *served;
    // Skip volatile resources, and aliases, which are reported under their storage resource.
    if ((!r.namespaced && !target.ns.empty()) || r.is_volatile || keys::converts(r) ||
        !r.allows(api::kList))
      continue;
    parts.push_back({served, keys::range(r, target.ns)});
  }
  return parts;
}

Change change_of(const api::ResourcePtr& resource, const store::Record& record) {
  Change c;
  c.verb = record.erase           ? Change::Verb::deleted
           : record.previous == 0 ? Change::Verb::created
                                  : Change::Verb::modified;
  c.revision = record.item->modified;
  c.time = record.time;
  if (record.author) c.author = *record.author;
  c.resource = resource;
  c.item = record.item;
  return c;
}

// The newest `limit` changes of `part`, oldest first.
Task<Result<void>> gather(Core* core, Part part, HistoryOptions options, std::deque<Change>* out) {
  while (true) {
    SKIFF_CO_TRY(const std::vector<store::Record> records,
                 co_await core->store.history(part.range, options.after, options.until, kChunk));
    for (const store::Record& r : records) {
      out->push_back(change_of(part.resource, r));
      if (options.limit != 0 && out->size() > options.limit) out->pop_front();
    }
    if (records.size() < kChunk) co_return Result<void>();
    options.after = records.back().item->modified;
  }
}

// Sets each change's `previous` from the preceding change in the response, or else from the store.
Task<void> find_previous(Core* core, std::vector<Change>* changes) {
  std::map<std::string, ItemPtr, std::less<>> last;
  for (Change& c : *changes) {
    const std::string key = c.item->key;
    const auto known = last.find(key);
    if (known != last.end()) {
      c.previous = known->second;
    } else if (c.verb != Change::Verb::created) {
      const Result<ItemPtr> before = co_await core->store.get_at(key, c.revision - 1);
      if (before) c.previous = *before;
    }
    last[key] = c.verb == Change::Verb::deleted ? nullptr : c.item;
  }
}

}  // namespace

Task<Result<History>> read_history(Core* core, Target target, HistoryOptions options) {
  if (!target.resource && !target.name.empty())
    co_return bad_request("history: a name requires a resource");
  History out;
  out.revision = core->store.revision();
  if (options.until == 0 || options.until > out.revision) options.until = out.revision;
  options.after = std::max(options.after, core->store.compacted());
  out.compacted = core->store.compacted();
  for (const Part& part : parts_of(*core, target)) {
    std::deque<Change> found;
    SKIFF_CO_CHECK(co_await gather(core, part, options, &found));
    std::move(found.begin(), found.end(), std::back_inserter(out.changes));
  }
  std::sort(out.changes.begin(), out.changes.end(),
            [](const Change& a, const Change& b) { return a.revision < b.revision; });
  if (options.limit != 0 && out.changes.size() > options.limit) {
    out.changes.erase(out.changes.begin(),
                      out.changes.end() - static_cast<std::ptrdiff_t>(options.limit));
  }
  co_await find_previous(core, &out.changes);
  if (out.changes.empty() && !target.name.empty()) {
    const auto item = core->store.get(keys::of(*target.resource, target.ns, target.name));
    if (item) {
      Change kept;
      kept.verb = Change::Verb::kept;
      kept.revision = (*item)->modified;
      kept.resource = target.resource;
      kept.item = *item;
      out.changes.push_back(std::move(kept));
    }
  }
  for (Change& c : out.changes) {
    c.item = checked_item(*c.resource, c.item);
    if (c.previous) c.previous = checked_item(*c.resource, c.previous);
  }
  co_return out;
}

}  // namespace skiff::registry
