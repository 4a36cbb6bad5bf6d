#include "read/read.hpp"

#include "core/errors.hpp"
#include "read/continue_token.hpp"
#include "read/selection.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/autoscaling.hpp"
#include "skiff/api/selector.hpp"
#include "skiff/api/views/apps.hpp"
#include "skiff/api/views/core.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/storage/store/read_limit.hpp"
#include "storage/conversion.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

constexpr std::int64_t kTokenSeconds = 300;

// With a selector, one response page may need many store pages.
constexpr std::size_t kScanChunk = 2000;

constexpr std::string_view kStaleContinue =
    "The provided continue parameter is too old to display a consistent list result. You can start "
    "a new list without the continue parameter, or use the continue token in this response to "
    "retrieve the remainder of the results. Continuing with the provided token results in an "
    "inconsistent list - objects that were created, modified, or deleted between the time the "
    "first chunk was returned and now may show up in the list.";

Error bad_options(std::string_view field, const Value& value, std::string_view reason) {
  api::FieldErrors errors;
  if (value.is_null()) {
    errors.forbidden(std::string(field), std::string(reason));
  } else {
    errors.not_supported(std::string(field), value, {"Exact", "NotOlderThan"});
  }
  return errors.to_error("meta.k8s.io", "ListOptions", "");
}

Error too_old() { return errors::expired("The resourceVersion for the provided list is too old."); }

// The revision at which a list is read.
struct ReadPoint {
  Revision at = 0;  // 0: newest
  std::string after;
  std::int64_t remaining = -1;
  std::int64_t started_at = 0;  // when the first page was read, in seconds since 1970
  bool continued = false;
  bool exact_match = false;  // resourceVersionMatch=Exact
};

Result<void> check_match(const ListOptions& o) {
  const std::string& match = o.resource_version_match;
  if (match.empty()) return {};
  if (o.resource_version.empty()) {
    return bad_options("resourceVersionMatch", nullptr,
                       "resourceVersionMatch is forbidden unless resourceVersion is provided");
  }
  if (!o.continue_token.empty()) {
    return bad_options("resourceVersionMatch", nullptr,
                       "resourceVersionMatch is forbidden when continue is provided");
  }
  if (match != "Exact" && match != "NotOlderThan") {
    return bad_options("resourceVersionMatch", match, "");
  }
  if (match == "Exact" && o.resource_version == "0") {
    return bad_options("resourceVersionMatch", nullptr,
                       "resourceVersionMatch \"exact\" is forbidden for resourceVersion \"0\"");
  }
  return {};
}

Error stale_continue(const ContinueToken& token) {
  const ContinueToken next{-1, token.after, -1, 0};
  auto details = std::make_shared<ErrorDetails>();
  details->causes.push_back({"Continue", next.encode(), "metadata.continue"});
  return {Code::expired, std::string(kStaleContinue), std::move(details)};
}

bool is_exact(const ListOptions& o, Revision requested) {
  return o.resource_version_match == "Exact" ||
         (o.resource_version_match.empty() && o.limit > 0 && requested > 0);
}

Result<ReadPoint> read_point_of(const Core& core, const Target& target, const ListOptions& o) {
  SKIFF_CHECK(check_match(o));
  ReadPoint point;
  point.started_at =
      std::chrono::floor<std::chrono::seconds>(core.env.clock->wall()).time_since_epoch().count();
  if (!o.continue_token.empty()) {
    if (!o.resource_version.empty() && o.resource_version != "0") {
      return bad_request("specifying resource version is not allowed when using continue");
    }
    SKIFF_TRY(ContinueToken token, ContinueToken::decode(o.continue_token));
    const bool old = point.started_at - token.started_at > kTokenSeconds;
    if (token.revision > 0 &&
        (old || token.revision < core.store.compacted_in(key_range(target)))) {
      return stale_continue(token);
    }
    if (token.revision > 0) point.started_at = token.started_at;
    point.at = std::max<Revision>(token.revision, 0);
    point.after = std::move(token.after);
    point.remaining = token.remaining;
    point.continued = true;
    return point;
  }
  SKIFF_TRY(const Revision requested, parse_revision(o.resource_version));
  const Revision newest = core.store.revision();
  if (requested > newest) return errors::future_revision(requested, newest);
  if (is_exact(o, requested)) {
    if (requested < core.store.compacted_in(key_range(target))) return too_old();
    point.at = requested;
    point.exact_match = !o.resource_version_match.empty();
  }
  return point;
}

// Estimates the cost of testing the selector against a page, in the unit of Pacer.
std::size_t selection_work(const Selection& selection, const store::Page& page) {
  std::size_t work = 0;
  for (const ItemPtr& item : page.items) work += selection.work(*item);
  return selection.everything() ? 0 : work;
}

Result<ItemPtr> check_found(const Target& target, Result<ItemPtr> item) {
  // Requests of the built-in controllers do not pass the router.
  if (target.subresource == "scale" && !target.resource->subresource("scale"))
    return Error{Code::not_found, "the server could not find the requested resource"};
  if (item || item.error().code != Code::not_found) return item;
  return errors::not_found(*target.resource, target.name);
}

Result<ItemPtr> find_newest(const Core& core, const Target& target, const ListOptions& options) {
  SKIFF_TRY(const Revision requested, parse_revision(options.resource_version));
  if (requested > core.store.revision()) {
    return errors::future_revision(requested, core.store.revision());
  }
  return check_found(target, core.store.get(keys::of(*target.resource, target.ns, target.name)));
}

// `item` is in the served version.
Result<ItemPtr> get_response(const Target& target, const ItemPtr& item) {
  if (target.subresource != "scale") return item;
  SKIFF_TRY(const bool has_count, has_replicas(*target.resource, item));
  if (has_count) return scale_of(*target.resource, item);
  return errors::internal(fmt::format("the spec replicas field \".{}\" does not exist",
                                      join(target.resource->custom->spec_replicas, ".")));
}

// For reads at an exact revision, from which an undo would restore objects without their fields.
Result<void> check_version_exists(const api::Resource& served, const store::Item& item) {
  if (!is_in_removed_version(served, item)) return {};
  return errors::internal("request to convert CR from an invalid group/version: " +
                          scan::text(quoted_api_version(item)));
}

}  // namespace

// A page may have fewer objects than its limit. Ending it at this size bounds what informers,
// controllers and the response encoder hold at once.
std::size_t max_page_bytes() { return memory_share(Use::list_page); }

Result<Revision> parse_revision(std::string_view text) {
  if (text.empty()) return Revision{0};
  const Revision value = parse_integer<Revision>(text).value_or(-1);
  if (value < 0) {
    const std::string quoted = '"' + std::string(text) + '"';
    return bad_request("resourceVersion: Invalid value: " + quoted +
                       ": strconv.ParseUint: parsing " + quoted + ": invalid syntax");
  }
  return value;
}

Revision get_revision(const ListOptions& options) {
  if (options.resource_version_match != "Exact") return 0;
  const Result<Revision> requested = parse_revision(options.resource_version);
  return requested ? *requested : 0;
}

Revision list_revision(const ListOptions& options) {
  if (!options.continue_token.empty()) {
    const Result<ContinueToken> token = ContinueToken::decode(options.continue_token);
    return token ? std::max<Revision>(token->revision, 0) : 0;
  }
  const Result<Revision> requested = parse_revision(options.resource_version);
  return requested && is_exact(options, *requested) ? *requested : 0;
}

Error read_expired(const ListOptions& options) {
  const Result<ContinueToken> token = ContinueToken::decode(options.continue_token);
  return token ? stale_continue(*token) : too_old();
}

bool is_stored_as_other(const api::Resource& served) { return keys::converts(served); }

store::Range key_range(const Target& target) {
  if (target.name.empty()) return keys::range(*target.resource, target.ns);
  return store::Range::key(keys::of(*target.resource, target.ns, target.name));
}

Result<ItemPtr> read_one(const Core& core, const Target& target, const ListOptions& options) {
  SKIFF_TRY(const ItemPtr item, find_newest(core, target, options));
  return get_response(target, checked_item(*target.resource, item));
}

Task<Result<ItemPtr>> read_one_at(const Core* core, Target target, ListOptions options) {
  options.limit = 0;
  options.continue_token.clear();
  SKIFF_CO_CHECK(check_match(options));
  ItemPtr item;
  if (options.resource_version_match == "Exact") {
    SKIFF_CO_TRY(const ReadPoint point, read_point_of(*core, target, options));
    auto past =
        co_await core->store.get_at(keys::of(*target.resource, target.ns, target.name), point.at);
    if (!past && past.error().code == Code::expired) co_return too_old();
    SKIFF_CO_TRY(item, check_found(target, std::move(past)));
    SKIFF_CO_CHECK(check_version_exists(*target.resource, *item));
  } else {
    SKIFF_CO_TRY(item, find_newest(*core, target, options));
  }
  SKIFF_CO_CHECK(co_await from_storage({core->admission}, target.resource, std::span(&item, 1)));
  co_return get_response(target, item);
}

namespace {

// The state of a list request.
struct ListState {
  api::ResourcePtr served;
  Selection selection;
  ReadPoint point;
  store::Range range;
  std::string prefix;
  std::size_t limit = 0;
  Listing out;
  std::size_t remaining_keys = 0;  // keys beyond the limit, where the store counts them
  store::Detail detail = store::Detail::whole;
  std::size_t max_bytes = max_page_bytes();
};

Result<ListState> begin_list(const Core& core, const Target& target, const ListOptions& options) {
  const api::Resource& served = *target.resource;
  SKIFF_TRY(Selection selection,
            Selection::make(served, options.label_selector, options.field_selector));
  SKIFF_TRY(ReadPoint point, read_point_of(core, target, options));
  store::Range range = selection.range(served, target.ns);
  std::string prefix = keys::collection(served);
  if (point.continued) {
    // A token may come from a list of another namespace: it never widens the range.
    const std::string from = prefix + point.after + '\0';
    if (from > range.begin) range.begin = from;
  }
  return ListState{target.resource,  std::move(selection), std::move(point),
                   std::move(range), std::move(prefix),    clamp_size(options.limit)};
}

void end_page_after(ListState& r, std::size_t kept) {
  if (r.remaining_keys > 0 || r.point.at == 0)
    r.remaining_keys += r.out.items.size() - kept;  // otherwise the store has not counted
  r.out.items.resize(kept);
}

// Returns true if it removed objects.
bool shorten_page(ListState& r) {
  if (r.limit == 0) return false;
  std::vector<ItemPtr>& items = r.out.items;
  std::size_t kept = 0;
  for (std::size_t bytes = 0; kept < items.size() && bytes <= r.max_bytes; ++kept)
    bytes += items[kept]->value.size();
  if (kept == items.size()) return false;
  end_page_after(r, kept);
  return true;
}

// The number of objects after the page, or a negative one if the revision is only on disk.
std::int64_t count_remaining(const Core& core, const ListState& r) {
  if (r.remaining_keys > 0) return static_cast<std::int64_t>(r.remaining_keys);
  // The store counts only the newest revision. An older one is counted once, for its first page.
  if (r.point.remaining > 0) return r.point.remaining - std::ssize(r.out.items);
  const store::Range rest{r.out.items.back()->key + '\0', r.range.end};
  const auto page = core.store.range(rest, 0, r.out.revision, store::Detail::summary_or_deferred);
  return page ? std::ssize(page->items) : -1;
}

Result<Listing> finish_list(const Core& core, ListState& r, const Result<bool>& more) {
  if (!more) {
    if (more.error().code != Code::expired) return more.error();
    if (r.point.continued) return stale_continue({r.point.at, r.point.after, -1, 0});
    return too_old();
  }
  Listing& out = r.out;
  const bool shortened = shorten_page(r);
  if ((*more || shortened) && !out.items.empty()) {
    ContinueToken token{out.revision, out.items.back()->key.substr(r.prefix.size()), -1,
                        r.point.started_at};
    if (r.selection.everything()) {
      token.remaining = count_remaining(core, r);
      if (token.remaining > 0) out.remaining = token.remaining;
    }
    out.continue_token = token.encode();
  }
  return std::move(out);
}

// Fills the page from memory. Returns true if keys may remain.
Result<bool> collect_matches(const Core& core, ListState& r) {
  const bool everything = r.selection.everything();
  SKIFF_TRY(store::Page page,
            core.store.range(r.range, everything ? r.limit : 0, r.point.at, r.detail));
  r.out.revision = page.revision;
  r.out.items = std::move(page.items);
  r.remaining_keys = page.remaining;
  if (everything) return page.more;
  std::erase_if(r.out.items, [&](const ItemPtr& item) { return !r.selection.matches(*item); });
  if (r.limit == 0 || r.out.items.size() <= r.limit) return false;
  r.out.items.resize(r.limit);
  return true;
}

Task<Result<ConversionProgress>> convert_listed(const Core* core, const ListState* r,
                                                std::span<ItemPtr> items) {
  if (r->point.exact_match) {
    for (const ItemPtr& item : items) SKIFF_CO_CHECK(check_version_exists(*r->served, *item));
  }
  ConversionProgress progress;
  const ConversionContext context{core->admission, &core->pacer, &core->converted, &progress};
  SKIFF_CO_CHECK(co_await from_storage(context, r->served, items));
  co_return progress;
}

// Returns true if it removed objects.
Task<Result<bool>> convert_page(const Core* core, ListState* r) {
  const bool shortened = shorten_page(*r);
  SKIFF_CO_TRY(const auto converted, co_await convert_listed(core, r, r->out.items));
  if (converted.items == r->out.items.size()) co_return shortened;
  if (r->limit == 0) co_return low_memory_error();
  end_page_after(*r, converted.items);
  co_return true;
}

// For lists of objects that do not share the store's memory. Returns whether memory is low.
bool shorten_pages_if_low(ListState& r) {
  // The memory budget of connections counts no more of a response than twice this.
  constexpr std::size_t kMaxBytesWhileLow = 2U << 20U;
  const bool is_low = memory_pressure() >= Pressure::high;
  if (is_low) r.max_bytes = std::min(r.max_bytes, kMaxBytesWhileLow);
  return is_low;
}

// Reads up to `wanted` objects, at a revision that only the log has.
Task<Result<store::Page>> read_from_log(const Core* core, ListState* r, std::size_t wanted) {
  const Mutex::Lock lock = co_await core->reading_log.lock();
  const std::size_t chunk = store::log_read_limit(wanted);
  auto page = co_await core->store.range_at(r->range, chunk, r->out.revision);
  shorten_pages_if_low(*r);
  co_return page;
}

// Like collect_matches(), at any retained revision. If the selector needs it, the objects are
// converted first.
Task<Result<bool>> collect_at_revision(const Core* core, ListState* r) {
  constexpr std::size_t kConvertedAtOnce = 128;
  const Selection& selection = r->selection;
  const bool converts = selection.needs_conversion(*r->served);
  const std::size_t wanted = r->limit != 0 && selection.everything() ? r->limit : kScanChunk;
  const Revision at = r->out.revision = r->point.at != 0 ? r->point.at : core->store.revision();
  std::size_t bytes = 0, copied_bytes = 0;
  while (true) {
    const bool is_in_log = at < core->store.window();
    // What is in memory is taken at once, because it may expire during a webhook call.
    auto read = is_in_log ? read_from_log(core, r, wanted) : core->store.range_at(r->range, 0, at);
    SKIFF_CO_TRY(store::Page page, co_await std::move(read));
    const std::size_t work = converts ? 0 : selection_work(selection, page);
    if (work >= Pacer::kMinWork) co_await core->pacer.take_turn(work);
    if (!page.items.empty()) r->range.begin = page.items.back()->key + '\0';
    for (std::size_t i = 0, converted_until = 0; i < page.items.size(); ++i) {
      if (converts && i == converted_until) {
        const std::span next(&page.items[i], std::min(kConvertedAtOnce, page.items.size() - i));
        if (i > 0) co_await yield();
        if (copied_bytes > 0 && shorten_pages_if_low(*r) && bytes > r->max_bytes) {
          if (r->limit != 0) co_return true;
          co_return low_memory_error();
        }
        SKIFF_CO_TRY(const auto converted, co_await convert_listed(core, r, next));
        converted_until += converted.items;
        copied_bytes += converted.copied_bytes;
      }
      const ItemPtr item = std::move(page.items[i]);
      if (!selection.matches(*item)) continue;
      r->out.items.push_back(item);
      bytes += item->value.size();
      if (r->limit != 0 && (r->out.items.size() == r->limit || bytes > r->max_bytes)) {
        co_return page.more || i + 1 < page.items.size();
      }
    }
    if (r->limit != 0 && bytes > r->max_bytes) co_return page.more;
    // Unlike current objects, these do not share the store's memory.
    if (is_in_log && bytes > r->max_bytes && memory_pressure() >= Pressure::high)
      co_return low_memory_error();
    if (!page.more || page.items.empty()) co_return false;
  }
}

// Most of the time of a selector is spent waiting for these bytes.
void prefetch_labels(const store::Item& item) {
  const std::size_t size = std::min<std::size_t>(item.value.size(), 448);
  for (std::size_t at = 0; at < size; at += 64) __builtin_prefetch(item.value.data() + at);
}

// Like collect_matches(), for a list with a selector. If the first kScanChunk objects do not fill
// the page, it takes references to all others before it yields again, so that neither writes nor
// compaction can affect the result.
Task<Result<bool>> collect_paced(const Core* core, ListState* r) {
  Revision at = r->point.at;
  for (const std::size_t chunk : {kScanChunk, std::size_t{0}}) {
    SKIFF_CO_TRY(store::Page page, core->store.range(r->range, chunk, at, r->detail));
    std::size_t work = chunk == 0 ? 0 : selection_work(r->selection, page);
    if (work >= Pacer::kMinWork) {
      co_await core->pacer.take_turn(std::exchange(work, 0));
      if (page.more && core->store.revision() != page.revision) {
        SKIFF_CO_TRY(page, core->store.range(r->range, chunk, at, r->detail));
      }
    }
    at = r->out.revision = page.revision;
    if (page.more) r->range.begin = page.items.back()->key + '\0';
    for (std::span<ItemPtr> rest = page.items; !rest.empty();) {
      constexpr std::size_t kAhead = 4, kReadBackAtOnce = 128;
      if (rest.front()->is_paged_out()) {
        const auto next = rest.first(std::min(kReadBackAtOnce, rest.size()));
        SKIFF_CO_CHECK(co_await core->store.read_back(next));
      }
      if (rest.size() > kAhead) prefetch_labels(*rest[kAhead]);
      ItemPtr item = std::move(rest.front());  // unless it matches, it may be paged out again
      rest = rest.subspan(1);
      if (chunk == 0 && (work += r->selection.work(*item)) >= 8 * Pacer::kMinWork) {
        co_await core->pacer.take_turn(std::exchange(work, 0));
      }
      if (!r->selection.matches(*item)) continue;
      r->out.items.push_back(std::move(item));
      if (r->out.items.size() == r->limit) co_return page.more || !rest.empty();
    }
    if (!page.more) break;
  }
  co_return false;
}

// Replaces the summaries that lack a part of what the reader needs, as far as the page will reach.
Task<Result<void>> replace_summaries(const Core* core, const api::Resource* served,
                                     store::Detail needed, ListState* r) {
  const auto has_columns = summary_has_columns(*served);
  std::size_t work = 0, bytes = 0;
  for (ItemPtr& item : r->out.items) {
    if (!item->is_summary) continue;
    work += item->value.size();
    if (work >= Pacer::kMinWork) co_await core->pacer.take_turn(std::exchange(work, 0));
    if (needed == store::Detail::summary && has_columns(*item)) continue;
    co_await core->store.page_in(store::Range::key(item->key));
    Result<ItemPtr> whole = core->store.get(item->key);
    if (!whole || (*whole)->modified != item->modified)
      whole = co_await core->store.get_at(item->key, r->out.revision);
    SKIFF_CO_TRY(item, std::move(whole));
    bytes += item->value.size();
    if (r->limit != 0 && bytes > r->max_bytes) break;
  }
  co_return Result<void>();
}

}  // namespace

Result<Listing> read_list(const Core& core, const Target& target, const ListOptions& options) {
  SKIFF_TRY(ListState r, begin_list(core, target, options));
  const auto more = collect_matches(core, r);
  SKIFF_TRY(Listing listing, finish_list(core, r, more));
  for (ItemPtr& item : listing.items) item = checked_item(*target.resource, item);
  return listing;
}

Task<Result<Listing>> read_list_at(const Core* core, Target target, ListOptions options,
                                   store::Detail detail) {
  SKIFF_CO_TRY(ListState r, begin_list(*core, target, options));
  if (r.selection.needs_conversion(*r.served)) {
    co_await core->store.page_in(r.range);
    const Result<bool> more = co_await collect_at_revision(core, &r);
    co_return finish_list(*core, r, more);
  }
  if (converts_by_webhook(*r.served)) detail = store::Detail::whole;
  r.detail = r.selection.everything() ? detail : store::Detail::summary_or_deferred;
  Result<bool> more = false;
  if (r.selection.everything()) {
    co_await core->store.page_in(r.range, r.limit, r.detail);
    more = collect_matches(*core, r);
  } else {
    more = co_await collect_paced(core, &r);
  }
  if (!more && r.point.at != 0 && r.point.at < core->store.window()) {
    more = co_await collect_at_revision(core, &r);
  }
  if (more && std::ranges::any_of(r.out.items, &store::Item::is_summary)) {
    const auto read = co_await replace_summaries(core, target.resource.get(), detail, &r);
    if (!read) more = read.error();
  }
  if (more) {
    SKIFF_CO_TRY(const bool shortened, co_await convert_page(core, &r));
    more = *more || shortened;
  }
  co_return finish_list(*core, r, more);
}

bool needs_catch_up(const Core& core, std::string_view resource_version) {
  if (!core.store.may_lag()) return false;
  if (resource_version.empty()) return true;
  // The read itself rejects a malformed resourceVersion.
  const auto requested = parse_revision(resource_version);
  return requested && *requested > core.store.revision();
}

namespace {

const Value& value_at(const Value& root, const std::vector<std::string>& path) {
  const Value* here = &root;
  for (const std::string& name : path) here = &(*here)[name];
  return *here;
}

}  // namespace

const std::vector<std::string>& replicas_path(const api::Resource& resource) {
  static const std::vector<std::string> kBuiltInPath = {"spec", "replicas"};
  return resource.custom ? resource.custom->spec_replicas : kBuiltInPath;
}

Result<bool> has_replicas(const api::Resource& resource, const ItemPtr& item) {
  if (!resource.custom) return true;
  const std::vector<std::string>& path = resource.custom->spec_replicas;
  if (path.empty()) return errors::internal("the CRD's specReplicasPath has too many steps");
  const ObjectPtr object = object_of(item);
  const Value* here = &object->root();
  for (const std::string& name : path) {
    if (!here->is_object())
      return errors::internal("specReplicasPath: the parent of " + name + " is not an object");
    here = &(*here)[name];
    if (here->is_null()) return false;
  }
  return true;
}

ItemPtr scale_of(const api::Resource& resource, const ItemPtr& item) {
  const ObjectPtr object = object_of(item);
  const Value& from = object->root();
  const api::appsv1::Deployment workload(from);  // all built-in kinds have these fields
  std::string selector;
  std::int64_t desired = workload.spec().replicas();
  std::int64_t current = workload.status().replicas();
  if (resource.custom) {
    desired = value_at(from, resource.custom->spec_replicas).as_int();
    current = value_at(from, resource.custom->status_replicas).as_int();
    if (!resource.custom->label_selector.empty()) {
      selector = value_at(from, resource.custom->label_selector).as_string();
    }
  } else if (resource.group.empty()) {
    const auto labels = api::corev1::ReplicationController(from).spec().selector();
    selector = api::LabelSelector::from_map(labels.json()).to_string();
  } else if (auto parsed = api::LabelSelector::from(workload.spec().selector().json())) {
    selector = parsed->to_string();
  }
  Value scale;
  const auto out = api::edit<api::autoscalingv1::Scale>(scale).set_kind("Scale").set_api_version(
      "autoscaling/v1");
  out.metadata()
      .set_name(api::omit_empty(workload.name()))
      .set_namespace(api::omit_empty(workload.ns()))
      .set_uid(api::omit_empty(workload.uid()))
      .set_resource_version(api::omit_empty(workload.resource_version()))
      .set_creation_timestamp(api::omit_empty(workload.metadata().creation_timestamp()));
  out.spec().set_replicas(api::omit_empty(desired));
  out.status().set_replicas(current).set_selector(api::omit_empty(std::move(selector)));
  return make_item(item->key, api::to_json(scale), item->created, item->modified);
}

}  // namespace skiff::registry
