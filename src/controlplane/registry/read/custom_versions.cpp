#include "read/custom_versions.hpp"

#include "core/errors.hpp"
#include "read/current_resource.hpp"
#include "read/read.hpp"
#include "read/selection.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "storage/encode.hpp"

namespace skiff::registry {
namespace {

// Selectors can be evaluated only after conversion, so this tracks the objects that the client
// knows do not match. It may know any other object from a list.
class ConvertingWatcher final : public Watcher {
 public:
  ConvertingWatcher(Core& core, const api::ResourcePtr& served, Selection selection,
                    std::unique_ptr<Watcher> events)
      : core_(core),
        served_(core.catalog, served),
        selection_(std::move(selection)),
        events_(std::move(events)) {}

  Task<Result<std::vector<WatchEvent>>> next() override {
    std::vector<WatchEvent> out;
    while (out.empty()) {
      SKIFF_CO_TRY(std::vector<WatchEvent> events, co_await events_->next());
      std::vector<ItemPtr> items;
      for (const WatchEvent& e : events) items.push_back(e.item);
      SKIFF_CO_CHECK(co_await convert_items(&core_, served_.get(), &items));
      for (std::size_t i = 0; i < events.size(); ++i) {
        events[i].item = std::move(items[i]);
        translate(std::move(events[i]), out);
      }
    }
    co_return out;
  }

  ItemPtr bookmark() override { return events_->bookmark(); }

 private:
  using Type = WatchEvent::Type;

  void translate(WatchEvent e, std::vector<WatchEvent>& out) {
    if (e.type == Type::bookmark) return out.push_back(std::move(e));
    const std::string key = e.item->key;
    const bool matches = selection_.matches(*e.item);
    const bool before = unmatched_.erase(key) == 0 && e.type != Type::added;
    if (e.type == Type::deleted) {
      if (!before) return;
    } else if (matches) {
      e.type = before ? Type::modified : Type::added;
    } else {
      unmatched_.insert(key);
      if (!before) return;
      e.type = Type::deleted;
    }
    out.push_back(std::move(e));
  }

  Core& core_;
  CurrentResource served_;
  Selection selection_;
  std::unique_ptr<Watcher> events_;
  std::set<std::string> unmatched_;
};

}  // namespace

bool converts_by_webhook(const api::Resource& served) {
  return served.custom && served.custom->conversion;
}

Task<Result<void>> convert_items(Core* core, api::ResourcePtr served, std::vector<ItemPtr>* items) {
  if (!converts_by_webhook(*served)) co_return Result<void>();
  const std::string wanted = api::api_version_of(*served);
  std::vector<std::size_t> others;
  std::vector<Value> documents;
  for (std::size_t i = 0; i < items->size(); ++i) {
    const ItemPtr& item = (*items)[i];
    const std::string_view version = scan::find(item->value, {"apiVersion"});
    if (version.empty() || scan::equals(version, wanted)) continue;
    others.push_back(i);
    documents.push_back(object_of(item)->root());
  }
  if (others.empty()) co_return Result<void>();
  if (!core->admission) co_return errors::internal("no conversion webhook client is configured");
  SKIFF_CO_TRY(std::vector<Value> converted,
               co_await core->admission->convert(served, std::move(documents)));
  for (std::size_t i = 0; i < others.size(); ++i) {
    ItemPtr& item = (*items)[others[i]];
    item = with_document(*item, converted[i]);
  }
  co_return Result<void>();
}

Task<Result<Listing>> list_converted(Core* core, Target target, ListOptions options) {
  SKIFF_CO_TRY(const Selection selection,
               Selection::make(*target.resource, options.label_selector, options.field_selector));
  options.field_selector.clear();
  const api::ResourcePtr served = target.resource;
  SKIFF_CO_TRY(Listing listing, co_await read_list_at(core, std::move(target), std::move(options)));
  SKIFF_CO_CHECK(co_await convert_items(core, served, &listing.items));
  std::erase_if(listing.items, [&](const ItemPtr& item) { return !selection.matches(*item); });
  co_return listing;
}

Result<std::unique_ptr<Watcher>> watch_converted(Core& core, const Target& target,
                                                 const ListOptions& options) {
  SKIFF_TRY(Selection selection,
            Selection::make(*target.resource, options.label_selector, options.field_selector));
  ListOptions without_field_selector = options;
  without_field_selector.field_selector.clear();
  SKIFF_TRY(std::unique_ptr<Watcher> events, start_watch(core, target, without_field_selector));
  return std::unique_ptr<Watcher>(std::make_unique<ConvertingWatcher>(
      core, target.resource, std::move(selection), std::move(events)));
}

}  // namespace skiff::registry
