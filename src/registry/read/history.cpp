// Converts the store's records into object change history.
#include <map>

#include "conversion.hpp"
#include "errors.hpp"
#include "keys.hpp"
#include "read/read.hpp"
#include "skiff/registry/past_reads.hpp"
#include "skiff/store/read_limit.hpp"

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
    parts.push_back({target.resource, key_range(target)});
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

// The newest changes that fit in a response, by revision.
struct NewestChanges {
  std::size_t limit = 0;  // 0: any number
  std::map<Revision, Change> changes;
  std::size_t bytes = 0;
  Revision dropped = 0;  // changes up to here do not fit
  bool truncated = false;

  void drop_oldest() {
    dropped = changes.begin()->first;
    bytes -= changes.begin()->second.item->value.size();
    changes.erase(changes.begin());
  }
  void add(Change change) {
    if (change.revision <= dropped) return;
    bytes += change.item->value.size();
    changes.emplace(change.revision, std::move(change));
    if (limit != 0 && changes.size() > limit) {
      drop_oldest();
      truncated = false;
    }
    while (bytes > max_page_bytes() && changes.size() > 1) {
      drop_oldest();
      truncated = true;
    }
  }
};

Task<Result<void>> gather(Core* core, Part part, HistoryOptions options, NewestChanges* out) {
  options.after = std::max(options.after, out->dropped);
  while (true) {
    const std::size_t chunk = store::log_read_limit(kChunk);
    // Compaction can overtake a long read. What is left is still the retained history.
    options.after = std::max(options.after, core->store.compacted());
    auto read = co_await core->store.history(part.range, options.after, options.until, chunk);
    if (!read && read.error().code == Code::expired && core->store.compacted() > options.after) {
      continue;
    }
    SKIFF_CO_TRY(const std::vector<store::Record> records, std::move(read));
    for (const store::Record& r : records) out->add(change_of(part.resource, r));
    if (records.size() < chunk) co_return Result<void>();
    options.after = records.back().item->modified;
  }
}

// Sets each change's `previous` from the preceding change in the response, or else from the store.
// Old versions may be much larger than the changes, so those from the store have their own limit.
Task<void> find_previous(Core* core, History* history) {
  std::vector<Change>& changes = history->changes;
  std::map<std::string, ItemPtr, std::less<>> last;
  std::vector<std::size_t> first_of_key;
  for (std::size_t i = 0; i < changes.size(); ++i) {
    Change& c = changes[i];
    const auto [known, added] = last.try_emplace(c.item->key);
    if (added && c.verb != Change::Verb::created) first_of_key.push_back(i);
    c.previous = std::exchange(known->second, c.verb == Change::Verb::deleted ? nullptr : c.item);
  }
  std::size_t bytes = 0;
  for (; !first_of_key.empty() && bytes <= max_page_bytes(); first_of_key.pop_back()) {
    Change& c = changes[first_of_key.back()];
    const Result<ItemPtr> before = co_await core->store.get_at(c.item->key, c.revision - 1);
    if (before) c.previous = *before;
    if (c.previous) bytes += c.previous->value.size();
  }
  if (first_of_key.empty()) co_return;
  history->truncated = true;
  changes.erase(changes.begin(),
                changes.begin() + static_cast<std::ptrdiff_t>(first_of_key.back()) + 1);
}

}  // namespace

Task<Result<History>> read_history(Core* core, Target target, HistoryOptions options) {
  if (!target.resource && !target.name.empty())
    co_return bad_request("history: a name requires a resource");
  History out;
  out.revision = core->store.revision();
  if (options.until == 0 || options.until > out.revision) options.until = out.revision;
  NewestChanges newest{.limit = options.limit};
  for (const Part& part : parts_of(*core, target)) {
    SKIFF_CO_CHECK(co_await gather(core, part, options, &newest));
  }
  out.compacted = core->store.compacted();
  // If compaction overtook the read, there may be a gap after the changes that it removed.
  for (auto& [revision, change] : newest.changes) {
    if (revision > out.compacted) out.changes.push_back(std::move(change));
  }
  out.truncated = newest.truncated;
  co_await find_previous(core, &out);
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
    if (core->work.add(c.item->value.size())) co_await yield();
    c.item = checked_item(*c.resource, c.item);
    if (c.previous) c.previous = checked_item(*c.resource, c.previous);
  }
  co_return out;
}

}  // namespace skiff::registry
