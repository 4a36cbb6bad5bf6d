#include "storage/custom_versions.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/api/crd.hpp"
#include "skiff/api/editors/meta.hpp"
#include "skiff/controlplane/registry/scan.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/memory_policy.hpp"
#include "skiff/lib/base/pacer.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/step_limit.hpp"
#include "storage/conversion.hpp"
#include "storage/corrupt_record.hpp"
#include "storage/encode.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

// The objects of one ConversionReview, unless a single one is larger. Responses have a limit.
constexpr std::size_t kMaxReviewBytes = 512 * 1024;

// See store::Item::conforms_to.
std::uint32_t definition_id(const api::Resource& custom) {
  return static_cast<std::uint32_t>(custom.custom->revision % UINT32_MAX + 1);
}

std::string cache_key(const api::Resource& served, const store::Item& item) {
  return fmt::format("{}/{}{}", served.custom->spec_version, served.version, item.key);
}

Value pruned_as(const api::Resource& version, const ItemPtr& item) {
  Value doc = object_of(item)->root();
  api::prune_stored(version, doc);
  set_type(doc, version);
  return doc;
}

Value defaulted_as(const api::Resource& version, const ItemPtr& item) {
  Value doc = pruned_as(version, item);
  // A default that was added to the CRD later may be large, and apply to each item of a long list.
  try {
    constexpr std::size_t kMinDefaultBytes = 256 * 1024, kMaxGrowth = 16;
    const StepLimit limit(kMinDefaultBytes + kMaxGrowth * item->value.size());
    api::apply_defaults(version, doc);
    return doc;
  } catch (const StepLimit::OutOfMemory&) {
    log::warn("registry", "serving an object without its CRD's newer defaults: they are too large",
              {{"key", item->key}});
    return pruned_as(version, item);
  }
}

// Converts a result of with_current_schema(). Returns null if that needs the webhook.
ItemPtr converted_locally(const api::Resource& served, const ItemPtr& item) {
  if (version_of(served, *item) == &served) return item;
  if (converts_by_webhook(served)) return nullptr;
  if (!served.custom->one_schema) return with_document(*item, pruned_as(served, item));
  const std::string_view written = quoted_api_version(*item);
  std::string json = item->value;
  json.replace(static_cast<std::size_t>(written.data() - item->value.data()), written.size(),
               fmt::format("\"{}/{}\"", served.group, served.version));
  return make_item(item->key, std::move(json), item->created, item->modified);
}

Task<Result<std::vector<Value>>> call_conversion_webhook(Admission* webhooks, api::ResourcePtr to,
                                                         std::vector<Value> documents) {
  if (!webhooks) co_return Error{Code::internal, "no conversion webhook client is configured"};
  co_return co_await webhooks->convert(std::move(to), std::move(documents));
}

Task<Result<void>> convert_in_one_review(ConversionContext context, api::ResourcePtr served,
                                         std::vector<ItemPtr*> items) {
  std::vector<Value> documents;
  documents.reserve(items.size());
  for (const ItemPtr* item : items) documents.push_back(object_of(*item)->root());
  SKIFF_CO_TRY(documents,
               co_await call_conversion_webhook(context.webhooks, served, std::move(documents)));
  for (std::size_t i = 0; i < items.size(); ++i) {
    if (const auto pruned = api::decode(*served->type, documents[i], nullptr); !pruned)
      co_return Error{Code::internal, "invalid converted object: " + pruned.error().message};
    *items[i] = with_document(**items[i], documents[i]);
    if (context.cache) context.cache->add(*served, *items[i]);
  }
  co_return Result<void>();
}

// Converted objects do not share the store's memory, but the memory budget of connections counts
// only 4 MiB of a list.
bool are_too_many_copies(std::size_t bytes) {
  return bytes > (4U << 20U) && memory_pressure() >= Pressure::high;
}

}  // namespace

bool converts_by_webhook(const api::Resource& served) {
  return served.custom && served.custom->conversion;
}

bool is_storage_version(const api::Resource& custom) { return custom.custom->stored == &custom; }

std::string_view quoted_api_version(const store::Item& item) {
  return scan::find(item.value, {"apiVersion"});
}

const api::Resource* find_version(const api::Resource& custom, std::string_view api_version) {
  const std::size_t slash = api_version.find('/');
  if (slash == api_version.npos || api_version.substr(0, slash) != custom.group) return nullptr;
  const std::string_view name = api_version.substr(slash + 1);
  const api::Resource* storage = custom.custom->stored;
  if (name == storage->version) return storage;
  const auto versions = custom.custom->versions;
  const auto at = std::ranges::find(versions, name, &api::Resource::version);
  return at == versions.end() ? nullptr : *at;
}

const api::Resource* version_of(const api::Resource& custom, const store::Item& item) {
  const std::string_view quoted = quoted_api_version(item);
  return quoted.size() < 2 ? nullptr : find_version(custom, quoted.substr(1, quoted.size() - 2));
}

bool is_in_removed_version(const api::Resource& served, const store::Item& item) {
  return served.custom && !version_of(served, item) && !quoted_api_version(item).empty();
}

std::vector<api::ResourcePtr> storage_resources(Catalog& catalog) {
  std::vector<api::ResourcePtr> out;
  for (const api::ResourcePtr& served : catalog.all()) {
    const api::Resource* stored = served->custom ? served->custom->stored : served.get();
    if (!keys::converts(*served) && (out.empty() || out.back().get() != stored))
      out.push_back(served.sibling(stored));
  }
  return out;
}

ItemPtr with_current_schema(const api::Resource& custom, const ItemPtr& item) {
  if (std::atomic_ref(item->conforms_to).load() == definition_id(custom)) return item;
  const api::CompiledCrd& crd = *custom.custom;
  const api::Resource* own = version_of(custom, *item);
  // 0.1.0 allowed removing a version in which it had stored objects. They stay readable.
  const api::Resource& version = own ? *own : *crd.stored;
  const bool corrupt = is_undecodable(*item);
  ItemPtr stored = corrupt ? salvage_record(version, *item) : item;
  if (crd.conversion && is_in_removed_version(custom, *stored)) return stored;
  // Without a webhook, 0.1.0 also stored the fields that only the request's version has.
  const bool written_with_schema =
      own && !corrupt && item->modified > crd.revision && (crd.conversion || crd.one_schema);
  if (!written_with_schema) {
    stored = with_document(*stored, defaulted_as(version, stored));
    if (stored->value != item->value) return stored;
  }
  // Most changes of a CRD leave its objects as they are, so later reads need not repeat this.
  std::atomic_ref(item->conforms_to).store(definition_id(custom), std::memory_order_relaxed);
  return item;
}

bool convert_locally(const api::Resource& to, Value& doc) {
  const bool has_content = std::ranges::any_of(doc.members(), [](const api::Member& m) {
    return m.name != "kind" && m.name != "apiVersion";
  });
  const bool differs = find_version(to, api::metav1::TypeMeta(doc).api_version()) != &to;
  if (converts_by_webhook(to) && has_content && differs) return false;
  set_type(doc, to);
  return true;
}

Task<Result<Value>> convert_custom(Admission* webhooks, api::ResourcePtr to, Value doc) {
  if (convert_locally(*to, doc)) co_return doc;
  std::vector<Value> one;
  one.push_back(std::move(doc));
  SKIFF_CO_TRY(one, co_await call_conversion_webhook(webhooks, std::move(to), std::move(one)));
  co_return std::move(one.front());
}

Task<Result<void>> from_storage(ConversionContext context, api::ResourcePtr served,
                                std::span<ItemPtr> items) {
  std::vector<ItemPtr*> review;
  std::size_t work = 0, review_bytes = 0;
  ConversionProgress unused;
  ConversionProgress& progress = context.progress ? *context.progress : unused;
  for (ItemPtr& item : items) {
    if (context.pacer && (work += conversion_work(*served, *item)) >= Pacer::kMinWork)
      co_await context.pacer->take_turn(std::exchange(work, 0));
    if (context.progress && are_too_many_copies(progress.copied_bytes)) break;
    const store::Item* const stored = item.get();
    const ScopeExit count([&] {
      const bool is_copy = item.get() != stored || (!review.empty() && review.back() == &item);
      ++progress.items;
      if (is_copy) progress.copied_bytes += item->value.size();
    });
    if (!served->custom) {
      item = checked_item(*served, item);
      continue;
    }
    item = with_current_schema(*served, item);
    ItemPtr converted = converted_locally(*served, item);
    if (!converted && context.cache) converted = context.cache->find(*served, *item);
    if (converted) {
      item = std::move(converted);
      continue;
    }
    if ((review_bytes += item->value.size()) > kMaxReviewBytes && !review.empty()) {
      SKIFF_CO_CHECK(co_await convert_in_one_review(context, served, std::exchange(review, {})));
      review_bytes = item->value.size();
    }
    review.push_back(&item);
  }
  if (review.empty()) co_return Result<void>();
  co_return co_await convert_in_one_review(context, served, std::move(review));
}

ItemPtr ConversionCache::find(const api::Resource& served, const store::Item& stored) const {
  const auto at = items_.find(cache_key(served, stored));
  return at != items_.end() && at->second->modified == stored.modified ? at->second : nullptr;
}

void ConversionCache::add(const api::Resource& served, const ItemPtr& converted) {
  if (bytes_ > max_page_bytes() / 4) *this = {};
  ItemPtr& entry = items_[cache_key(served, *converted)];
  if (entry && entry->modified > converted->modified) return;
  if (entry) bytes_ -= entry->value.size();
  bytes_ += converted->value.size();
  entry = converted;
}

}  // namespace skiff::registry
