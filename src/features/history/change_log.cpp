#include "change_log.hpp"

#include <map>

#include "authors.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "skiff/controlplane/registry/versions.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "skiff/storage/store/read_limit.hpp"

namespace skiff::history {
namespace {

using registry::Target;

constexpr std::size_t kBatchSize = 500;

// The key range of one resource in a history request.
struct ResourceRange {
  api::ResourcePtr resource;
  store::Range range;
};

std::vector<ResourceRange> ranges_of(registry::Catalog& catalog, const Target& target) {
  if (target.resource) return {{target.resource, key_range(target)}};
  std::vector<ResourceRange> ranges;
  for (const api::ResourcePtr& served : registry::storage_resources(catalog)) {
    const api::Resource& r = *served;
    if ((!r.namespaced && !target.ns.empty()) || r.is_volatile || !r.allows(api::kList)) continue;
    ranges.push_back({served, key_range(Target{served, r.namespaced ? target.ns : "", "", ""})});
  }
  return ranges;
}

StoredChange change_of(const api::ResourcePtr& resource, const store::Record& record) {
  StoredChange c;
  c.verb = record.erase           ? StoredChange::Verb::deleted
           : record.previous == 0 ? StoredChange::Verb::created
                                  : StoredChange::Verb::modified;
  c.revision = record.item->modified;
  c.time = record.time;
  if (record.author) c.author = *record.author;
  c.resource = resource;
  c.item = record.item;
  c.previous_revision = record.previous;
  return c;
}

// The newest changes that fit in a response, by revision.
struct NewestChanges {
  std::size_t limit = 0;                          // 0: any number
  std::multimap<Revision, StoredChange> changes;  // with etcd, a transaction has one revision
  std::size_t bytes = 0;
  Revision dropped = 0;  // changes up to here do not fit
  bool truncated = false;

  void drop_oldest() {
    dropped = changes.begin()->first;
    bytes -= changes.begin()->second.item->value.size();
    changes.erase(changes.begin());
  }
  void add(StoredChange change) {
    if (change.revision <= dropped) return;
    bytes += change.item->value.size();
    changes.emplace(change.revision, std::move(change));
    if (limit != 0 && changes.size() > limit) {
      drop_oldest();
      truncated = false;
    }
    while (bytes > registry::max_page_bytes() && changes.size() > 1) {
      drop_oldest();
      truncated = true;
    }
  }
};

Task<Result<void>> read_changes(store::Store* store, ResourceRange source, ChangeLogOptions options,
                                NewestChanges* out) {
  options.after = std::max(options.after, out->dropped);
  while (true) {
    const std::size_t batch_size = store::log_read_limit(kBatchSize);
    // Compaction can overtake a long read. What is left is still the retained history.
    options.after = std::max(options.after, store->compacted_in(source.range));
    auto read = co_await store->history(source.range, options.after, options.until, batch_size);
    if (!read && read.error().code == Code::expired &&
        store->compacted_in(source.range) > options.after) {
      continue;
    }
    SKIFF_CO_TRY(const std::vector<store::Record> records, std::move(read));
    for (const store::Record& r : records) {
      if (options.users_only && r.author && is_system_author(*r.author)) continue;
      out->add(change_of(source.resource, r));
    }
    if (records.size() < batch_size) co_return Result<void>();
    options.after = records.back().item->modified;
  }
}

// Sets each change's `previous` from the preceding change in the response, or else from the store.
// Old versions may be much larger than the changes, so those from the store have their own limit.
Task<void> find_previous(store::Store* store, ChangeLog* history) {
  std::vector<StoredChange>& changes = history->changes;
  std::map<std::string, ItemPtr, std::less<>> last;
  std::vector<std::size_t> missing;
  for (std::size_t i = 0; i < changes.size(); ++i) {
    StoredChange& c = changes[i];
    const ItemPtr known =
        std::exchange(last[c.item->key], c.verb == StoredChange::Verb::deleted ? nullptr : c.item);
    if (c.verb == StoredChange::Verb::created) continue;
    if (known && known->modified == c.previous_revision) {
      c.previous = known;
    } else {
      missing.push_back(i);
    }
  }
  std::size_t bytes = 0;
  for (; !missing.empty() && bytes <= registry::max_page_bytes(); missing.pop_back()) {
    StoredChange& c = changes[missing.back()];
    const Result<ItemPtr> before = co_await store->get_at(c.item->key, c.revision - 1);
    if (before) c.previous = *before;
    if (c.previous) bytes += c.previous->value.size();
  }
  if (missing.empty()) co_return;
  history->truncated = true;
  history->complete_after = changes[missing.back()].revision;
  changes.erase(changes.begin(), changes.begin() + static_cast<std::ptrdiff_t>(missing.back()) + 1);
}

// An object that cannot be converted keeps the apiVersion in which it was stored. History is most
// needed when something is broken, which may be the conversion webhook.
Task<void> convert_changes(registry::Registry* registry, std::vector<StoredChange>* changes) {
  std::map<const api::Resource*, std::vector<ItemPtr*>> by_resource;
  for (StoredChange& c : *changes) {
    for (ItemPtr* item : {&c.item, &c.previous}) {
      if (*item && !registry::is_in_removed_version(*c.resource, **item))
        by_resource[c.resource.get()].push_back(item);
    }
  }
  const registry::ConversionContext context{registry->admission(), &registry->pacer()};
  for (const StoredChange& c : *changes) {
    const std::vector<ItemPtr*> places = std::exchange(by_resource[c.resource.get()], {});
    if (places.empty()) continue;
    std::vector<ItemPtr> items;
    items.reserve(places.size());
    for (const ItemPtr* item : places) items.push_back(*item);
    const Result<void> converted = co_await registry::from_storage(context, c.resource, items);
    if (!converted)
      log::warn("history", "showing objects in their stored version",
                {{"error", converted.error()}});
    for (std::size_t i = 0; i < items.size(); ++i) *places[i] = std::move(items[i]);
  }
}

}  // namespace

Task<Result<ChangeLog>> read_change_log(registry::Registry* registry, Target target,
                                        ChangeLogOptions options) {
  if (!target.resource && !target.name.empty())
    co_return bad_request("history: a name requires a resource");
  store::Store* store = &registry->store();
  ChangeLog out;
  out.revision = store->revision();
  if (options.until == 0 || options.until > out.revision) options.until = out.revision;
  NewestChanges newest{.limit = options.limit};
  const std::vector<ResourceRange> sources = ranges_of(registry->catalog(), target);
  for (const ResourceRange& source : sources) {
    SKIFF_CO_CHECK(co_await read_changes(store, source, options, &newest));
  }
  for (const ResourceRange& source : sources)
    out.compacted = std::max(out.compacted, store->compacted_in(source.range));
  // If compaction overtook the read, there may be a gap after the changes that it removed.
  for (auto& [revision, change] : newest.changes) {
    if (revision > out.compacted) out.changes.push_back(std::move(change));
  }
  out.truncated = newest.truncated;
  out.complete_after = std::max({options.after, newest.dropped, out.compacted});
  co_await find_previous(store, &out);
  if (out.changes.empty() && !target.name.empty()) {
    if (const auto item = store->get(key_range(target).begin)) {
      out.changes.push_back(
          {StoredChange::Verb::kept, (*item)->modified, {}, "", target.resource, *item});
    }
  }
  co_await convert_changes(registry, &out.changes);
  co_return out;
}

}  // namespace skiff::history
