// Filters the store's range watches into per-client API watches.
#include "core/errors.hpp"
#include "read/current_resource.hpp"
#include "read/read.hpp"
#include "read/selection.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/api/null_fields.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/controlplane/registry/stored_items.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

// With a wrong clock, a fork of the history can continue below the revisions that it has lost. A
// watch would wait for such a revision forever. No server lags that far behind the others.
bool is_of_lost_history(Revision requested, Revision newest) {
  constexpr Revision kLowestFork = 1'000'000'000;
  constexpr Revision kMaxLag = 1'000'000;
  return newest >= kLowestFork && requested > newest + kMaxLag;
}

// Gives the required fields their zero values, because generated clients check even a bookmark for
// them. Upstream also writes the optional `spec`, whose null lists those clients refuse.
void add_required_fields(const api::Type& type, api::Value& doc) {
  if (!api::decode(type, doc, nullptr)) return;
  std::erase_if(doc.mutable_members(), [&](const api::Member& m) {
    return m.value.is_object() && m.name != "metadata" && !type.field(m.name)->always;
  });
  api::add_null_fields(doc);
}

// Each takes many times more memory than its text, for as long as the watch lasts.
constexpr std::size_t kMaxSelectorValues = 2000;
constexpr std::size_t kInitialChunk = 500;
constexpr std::size_t kMaxBatchWork = 512 * 1024;
constexpr std::string_view kInitialEventsEnd = "k8s.io/initial-events-end";

using Type = WatchEvent::Type;

class SelectingWatcher final : public Watcher {
 public:
  SelectingWatcher(const Core& core, CurrentResource served, Selection selection,
                   std::unique_ptr<store::Watch> events, std::vector<ItemPtr> initial,
                   Revision known, bool bookmarks, bool initial_bookmark)
      : core_(core),
        served_(std::move(served)),
        selection_(std::move(selection)),
        events_(std::move(events)),
        initial_(std::move(initial)),
        sent_revision_(known),
        bookmarks_(bookmarks),
        initial_bookmark_pending_(initial_bookmark) {}

  Task<Result<std::vector<WatchEvent>>> next() override {
    std::vector<WatchEvent> out;
    while (out.empty()) {
      if (!has_backlog() && !initial_bookmark_pending_) {
        SKIFF_CO_TRY(pending_, co_await events_->next());
      }
      const auto [count, work] = next_batch();
      if (work >= Pacer::kMinWork) co_await core_.pacer.take_turn(work);
      if (served_.get()->custom) SKIFF_CO_CHECK(co_await convert_batch(count));
      if (!initial_.empty() || initial_bookmark_pending_) {
        take_initial(count, out);
      } else {
        take_pending(count, out);
      }
      for (WatchEvent& event : out) event.is_paced = work >= Pacer::kMinWork;
    }
    co_return out;
  }

  ItemPtr bookmark() override {
    const Revision progress = events_->progress();
    if (!bookmarks_ || has_backlog() || progress <= sent_revision_) return nullptr;
    sent_revision_ = progress;
    return make_bookmark(false);
  }

 private:
  bool has_backlog() const { return !initial_.empty() || !pending_.empty(); }

  // How many objects or events to select and convert next, and how much work that is.
  std::pair<std::size_t, std::size_t> next_batch() {
    const std::size_t left = initial_.empty() ? pending_.size() - next_
                                              : std::min(initial_.size() - next_, kInitialChunk);
    const api::Resource& served = *served_.get();
    std::size_t count = 0, work = 0;
    for (; count < left && work < kMaxBatchWork; ++count) {
      const std::size_t i = next_ + count;
      const store::Item& item = *(initial_.empty() ? pending_[i].item : initial_[i]);
      work += conversion_work(served, item);
      if (selection_.everything()) continue;
      work += item.value.size() / 4;  // scanning is several times faster than parsing
      if (initial_.empty() && pending_[i].previous) work += pending_[i].previous->value.size() / 4;
    }
    return {count, work};
  }

  // The items of the next batch that are either sent, or cannot be selected as they are stored.
  std::vector<ItemPtr*> items_to_convert(std::size_t count) {
    const bool all = selection_.needs_conversion(*served_.get());
    std::vector<ItemPtr*> out;
    for (std::size_t i = next_; i < next_ + count; ++i) {
      if (!initial_.empty()) {
        if (all || selection_.matches(*initial_[i])) out.push_back(&initial_[i]);
      } else if (store::Event& e = pending_[i]; e.revision() > sent_revision_) {
        const bool before = e.previous && (all || selection_.matches(*e.previous));
        const bool sent = e.type == store::Event::Type::put ? selection_.matches(*e.item) : before;
        if (before && (all || !sent)) out.push_back(&e.previous);
        if (all || sent) out.push_back(&e.item);
      }
    }
    return out;
  }

  // Converts custom objects. The batch stays unchanged in the backlog until that is done, so a
  // cancellation loses nothing, and no bookmark overtakes it.
  Task<Result<void>> convert_batch(std::size_t count) {
    const api::ResourcePtr served = served_.get();
    const std::vector<ItemPtr*> places = items_to_convert(count);
    std::vector<ItemPtr> items;
    for (const ItemPtr* item : places) {
      if (initial_.empty() && is_in_removed_version(*served, **item))
        co_return errors::expired("the versions of the resource have changed; list again");
      items.push_back(*item);
    }
    const ConversionContext context{.webhooks = core_.admission, .cache = &core_.converted};
    SKIFF_CO_CHECK(co_await from_storage(context, served, items));
    for (std::size_t i = 0; i < items.size(); ++i) *places[i] = std::move(items[i]);
    co_return Result<void>();
  }

  void take_initial(std::size_t count, std::vector<WatchEvent>& out) {
    for (; count > 0; --count) {
      const ItemPtr item = std::move(initial_[next_++]);
      if (!selection_.matches(*item)) continue;
      const api::Resource& served = *served_.get();
      out.push_back({Type::added, served.custom ? item : checked_item(served, item)});
    }
    if (next_ < initial_.size()) return;
    initial_ = std::vector<ItemPtr>();
    next_ = 0;
    if (std::exchange(initial_bookmark_pending_, false))
      out.push_back({Type::bookmark, make_bookmark(true)});
  }

  void take_pending(std::size_t count, std::vector<WatchEvent>& out) {
    for (; count > 0; --count) translate(std::exchange(pending_[next_++], {}), out);
    if (next_ < pending_.size()) return;
    pending_ = std::vector<store::Event>();
    next_ = 0;
  }

  void translate(const store::Event& e, std::vector<WatchEvent>& out) {
    if (e.revision() <= sent_revision_) return;  // the client knows this already
    const bool before = e.previous && selection_.matches(*e.previous);
    const bool now = e.type == store::Event::Type::put && selection_.matches(*e.item);
    if (!before && !now) return;
    sent_revision_ = e.revision();
    if (now) {
      out.push_back({before ? Type::modified : Type::added, served_item(*served_.get(), e.item)});
      return;
    }
    ItemPtr last = e.item;
    if (e.type == store::Event::Type::put) {  // it left the selection
      last = make_item(e.item->key, with_revision(e.previous->value, e.revision()), e.item->created,
                       e.revision());
    }
    out.push_back({Type::deleted, served_item(*served_.get(), last)});
  }

  ItemPtr make_bookmark(bool initial_end) {
    const api::Resource& served = *served_.get();
    Value doc;
    const auto object = api::edit<api::metav1::PartialObjectMetadata>(doc);
    object.set_kind(served.kind).set_api_version(api::api_version_of(served));
    const auto metadata = object.metadata().set_resource_version(fmt::to_string(sent_revision_));
    if (initial_end) metadata.annotations().set(kInitialEventsEnd, "true");
    if (!served.custom) add_required_fields(*served.type, doc);
    return make_item("", api::to_json(doc), 0, sent_revision_);
  }

  const Core& core_;
  CurrentResource served_;
  Selection selection_;
  std::unique_ptr<store::Watch> events_;
  std::vector<ItemPtr> initial_;
  std::vector<store::Event> pending_;  // taken from `events_` once `initial_` is empty
  std::size_t next_ = 0;               // index into whichever of the two is not empty
  Revision sent_revision_;             // the client has seen everything up to here
  bool bookmarks_;
  bool initial_bookmark_pending_;
};

Result<void> check_options(const ListOptions& o) {
  const auto reject = [](std::string field, std::string reason) {
    api::FieldErrors errors;
    errors.forbidden(std::move(field), std::move(reason));
    return errors.to_error("meta.k8s.io", "ListOptions", "");
  };
  const std::string& match = o.resource_version_match;
  if (o.send_initial_events) {
    if (match != "NotOlderThan") {
      return reject("resourceVersionMatch",
                    "sendInitialEvents requires setting resourceVersionMatch to NotOlderThan");
    }
    if (!o.continue_token.empty())
      return reject("resourceVersionMatch",
                    "resourceVersionMatch is forbidden when continue is provided");
  } else if (!match.empty()) {
    return reject("resourceVersionMatch",
                  "resourceVersionMatch is forbidden for watch unless sendInitialEvents is "
                  "provided");
  }
  return {};
}

bool sends_initial_events(const ListOptions& options, Revision requested) {
  return options.send_initial_events.value_or(requested == 0);
}

}  // namespace

Revision watch_revision(const ListOptions& options) {
  const Result<Revision> requested = parse_revision(options.resource_version);
  return requested && !sends_initial_events(options, *requested) ? *requested : 0;
}

std::optional<store::Range> initial_range(const Target& target, const ListOptions& options) {
  const Result<Revision> requested = parse_revision(options.resource_version);
  if (!requested || !sends_initial_events(options, *requested)) return std::nullopt;
  const auto selection = Selection::make(*target.resource, "", options.field_selector);
  if (!selection) return std::nullopt;
  return selection->range(*target.resource, target.ns);
}

Error watch_expired(Revision requested, Revision oldest) {
  return errors::expired(fmt::format("too old resource version: {} ({})", requested, oldest));
}

Result<std::unique_ptr<Watcher>> start_watch(Core& core, const Target& target,
                                             const ListOptions& options, store::Detail detail) {
  const api::Resource& served = *target.resource;
  SKIFF_TRY(Selection selection,
            Selection::make(served, options.label_selector, options.field_selector));
  if (selection.label_values() > kMaxSelectorValues) {
    return bad_request(
        fmt::format("the label selector of a watch has more than {} values", kMaxSelectorValues));
  }
  SKIFF_CHECK(check_options(options));
  SKIFF_TRY(const Revision requested, parse_revision(options.resource_version));
  const bool list_first = sends_initial_events(options, requested);

  store::WatchOptions watch_options;
  watch_options.range = selection.range(served, target.ns);
  watch_options.attribute = selection.attribute();
  std::vector<ItemPtr> initial;
  Revision known = requested;
  const Revision newest = core.store.revision();
  if (list_first) {
    if (requested > newest) return errors::future_revision(requested, newest);
    SKIFF_TRY(store::Page page, core.store.range(watch_options.range, 0, 0, detail));
    known = page.revision;
    initial = std::move(page.items);
  } else if (requested == 0) {
    known = newest;
  } else if (is_of_lost_history(requested, newest)) {
    return errors::expired("the resource version is not in this cluster's history; list again");
  }
  // Wait for a future revision, and skip the events before it.
  watch_options.after = std::min(known, newest);
  auto events = core.store.watch(std::move(watch_options));
  if (!events) {
    if (events.error().code != Code::expired) return events.error();
    return watch_expired(requested, core.store.window());
  }
  const bool initial_bookmark = list_first && options.bookmarks;
  return std::unique_ptr<Watcher>(std::make_unique<SelectingWatcher>(
      core, CurrentResource(core.catalog, target.resource), std::move(selection),
      std::move(*events), std::move(initial), known, options.bookmarks, initial_bookmark));
}

}  // namespace skiff::registry
