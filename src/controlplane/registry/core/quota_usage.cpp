// ResourceQuota admission.
#include "core/quota_usage.hpp"
#include "core/core.hpp"
#include "core/errors.hpp"
#include "core/limited_resources.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/storage/store/checksum.hpp"
#include "storage/keys.hpp"

namespace skiff::registry {
namespace {

namespace corev1 = api::corev1;

using api::Quantity;
using api::ResourceList;

// Maximum changes queued until the next quota check. Beyond that, recounting is cheaper than
// retaining old objects.
constexpr std::size_t kMaxPending = 1000;

constexpr CounterFamily kQuotaCharges{"quota-charges", 4096};   // by namespace and kind
constexpr CounterFamily kQuotaChanges{"quota-changes", 4096};   // of specs, by namespace
constexpr std::uint64_t kWholeLimit = std::uint64_t{1} << 32U;  // in the unit of kQuotaCharges

// Less than the exact fraction by under 1.01, or more by under 0.01.
std::uint64_t fraction_of(const Quantity& part, const Quantity& limit) {
  if (limit <= Quantity()) return 0;
  const double fraction = std::clamp(part.as_double() / limit.as_double(), 0.0, 1.0);
  return static_cast<std::uint64_t>(fraction * static_cast<double>(kWholeLimit));
}

Quantity amount_of(const ResourceList& amounts, const std::string& name) {
  const auto at = amounts.find(name);
  return at == amounts.end() ? Quantity() : at->second;
}

bool has_extended(const ResourceList& amounts) {
  return std::ranges::any_of(amounts,
                             [](const auto& entry) { return api::is_extended_quota(entry.first); });
}

// "cpu=1,pods=2" for the names in `names`.
std::string format_amounts(const ResourceList& amounts, const ResourceList& names) {
  std::string out;
  for (const auto& [name, ignored] : names) {
    if (!out.empty()) out += ',';
    out += name + '=' + amount_of(amounts, name).to_string();
  }
  return out;
}

// Does not read `item` if only its existence matters, so it may be paged out then.
ObjectPtr charged_object(const api::GroupResource& resource, const ItemPtr& item) {
  if (!api::is_only_counted(resource)) return object_of(item);
  return api::Object::make(Value::object());
}

// Whether a pod is new, or enters the scope Terminating.
bool enters_quotas(const QuotaRequest& request) {
  return request.old == nullptr ||
         corev1::Pod(request.doc).spec().has_active_deadline_seconds() !=
             corev1::Pod(*request.old).spec().has_active_deadline_seconds();
}

}  // namespace

bool is_subject_to_quotas(const AdmissionRequest& request) {
  const api::Resource& resource = *request.resource;
  const std::string& subresource = request.target->subresource;
  const bool event = resource.is("", "events") || resource.is("events.k8s.io", "events");
  return request.object != nullptr && resource.namespaced && !event &&
         (subresource.empty() || subresource == "resize");
}

Result<void> check_specified(const QuotaRequest& request, std::string_view subresource,
                             const std::string& quota, const api::QuotaTally& tally) {
  if (!request.resource.is("", "pods") || !(enters_quotas(request) || subresource == "resize"))
    return {};
  const std::string missing_constraints = tally.missing_constraints(request.doc);
  if (missing_constraints.empty()) return {};
  return errors::forbidden(request.resource, api::object_meta(request.doc).name(),
                           "failed quota: " + quota + ": must specify " + missing_constraints);
}

Result<void> check_quota_limits(const QuotaRequest& request, const std::string& quota,
                                const ResourceList& requested, const ResourceList& used,
                                const ResourceList& hard) {
  ResourceList exceeded;
  for (const auto& [resource, quantity] : requested) {
    if (amount_of(used, resource) + quantity > amount_of(hard, resource))
      exceeded.emplace(resource, quantity);
  }
  if (exceeded.empty()) return {};
  return errors::forbidden(request.resource, api::object_meta(request.doc).name(),
                           "exceeded quota: " + quota +
                               ", requested: " + format_amounts(requested, exceeded) +
                               ", used: " + format_amounts(used, exceeded) +
                               ", limited: " + format_amounts(hard, exceeded));
}

QuotaUsage::ResourceUsage& QuotaUsage::usage_of(const Core& core, const std::string& ns,
                                                const api::Resource& resource,
                                                const std::vector<ItemPtr>& quotas) {
  const std::string prefix = keys::of(resource, ns, "");
  if (!usages_.contains(prefix)) {
    // Forget the namespaces that no longer have quotas, and the resources of deleted CRDs.
    std::erase_if(usages_, [&](const auto& entry) {
      const auto& [group, plural] = entry.second.group_resource;
      return !core.catalog.stored(group, plural) ||
             core.all("", "resourcequotas", keys::namespace_of(entry.first)).empty();
    });
    usages_[prefix].group_resource = {std::string(resource.group), std::string(resource.plural)};
    usages_[prefix].range = store::Range::prefix(prefix);
  }
  ResourceUsage& usage = usages_[prefix];
  apply_changes(usage);
  update_accounts(usage, quotas);
  return usage;
}

// Counts every object of the kind, for one account or for all.
void QuotaUsage::recount(ResourceUsage& usage, Account* only) {
  const auto detail =
      api::is_only_counted(usage.group_resource) ? store::Detail::deferred : store::Detail::summary;
  const auto objects = store_.range(usage.range, 0, 0, detail);
  if (!objects) return;
  if (!usage.watch || only == nullptr) {
    store::WatchOptions options;
    options.range = usage.range;
    options.after = objects->revision;
    options.max_pending = kMaxPending;
    auto watch = store_.watch(std::move(options));
    if (!watch) return;
    usage.watch = std::move(*watch);
  }
  for (auto& [name, account] : usage.accounts) {
    if (only != nullptr && only != &account) continue;
    account = api::QuotaTally(account.spec());
    if (!account.group_resources().contains(usage.group_resource)) continue;
    for (const ItemPtr& item : objects->items) {
      account.change(usage.group_resource, nullptr,
                     &charged_object(usage.group_resource, item)->root());
    }
  }
}

// Applies the changes committed since the last call.
void QuotaUsage::apply_changes(ResourceUsage& usage) {
  if (!usage.watch) return;
  const auto events = usage.watch->poll();
  if (!events) {
    recount(usage, nullptr);
    return;
  }
  for (const store::Event& event : *events) {
    const ObjectPtr before =
        event.previous ? charged_object(usage.group_resource, event.previous) : nullptr;
    const bool erased = event.type == store::Event::Type::erase;
    const ObjectPtr after = erased ? nullptr : charged_object(usage.group_resource, event.item);
    for (auto& [name, account] : usage.accounts) {
      account.change(usage.group_resource, before ? &before->root() : nullptr,
                     after ? &after->root() : nullptr);
    }
  }
}

void QuotaUsage::update_accounts(ResourceUsage& usage, const std::vector<ItemPtr>& quotas) {
  std::set<std::string_view> names;
  for (const ItemPtr& item : quotas) {
    const std::string_view name = *names.insert(keys::name_of(item->key)).first;
    const ObjectPtr quota = object_of(item);
    const Value& spec = corev1::ResourceQuota(quota->root()).spec().json();
    auto at = usage.accounts.find(name);
    if (at != usage.accounts.end() && at->second.spec() == spec) continue;
    if (at == usage.accounts.end()) at = usage.accounts.try_emplace(std::string(name), spec).first;
    Account& account = at->second;
    account = api::QuotaTally(spec);
    if (account.group_resources().contains(usage.group_resource)) recount(usage, &account);
  }
  if (names.size() == usage.accounts.size()) return;
  std::erase_if(usage.accounts, [&](const auto& entry) { return !names.contains(entry.first); });
}

Result<void> QuotaUsage::check(const QuotaRequest& request, const std::string& quota,
                               const Account& account, const ResourceList& requested,
                               ResourceList used, store::Increment& charge) {
  const ResourceList hard =
      api::amounts_of(corev1::ResourceQuotaSpec(account.spec()).hard().json());
  api::add(used, account.used());
  for (const auto& [resource, quantity] : requested) {
    const Quantity limit = amount_of(hard, resource), total = amount_of(used, resource) + quantity;
    constexpr std::uint64_t kRoundingMargin = 2;
    charge.amount = std::max(charge.amount, fraction_of(quantity, limit) + kRoundingMargin);
    charge.tolerance = std::min(charge.tolerance, fraction_of(limit - total, limit));
  }
  return check_quota_limits(request, quota, requested, used, hard);
}

QuotaUsage::ExtendedUsage QuotaUsage::extended_usage(const Core& core, const QuotaRequest& request,
                                                     const std::vector<ItemPtr>& quotas) {
  const Value& doc = request.doc;
  constexpr std::string_view kGroup = "resource.k8s.io";
  const bool claim = request.resource.is(kGroup, "resourceclaims");
  if (!claim &&
      !(request.resource.is("", "pods") && has_extended(api::quota_usage({"", "pods"}, doc))))
    return {};
  ExtendedUsage out;
  out.pods = &usage_of(core, request.ns, *api::storage_resource("", "pods"), quotas);
  if (std::ranges::none_of(out.pods->accounts,
                           [](const auto& entry) { return has_extended(entry.second.used()); }))
    return {};
  out.other =
      claim ? out.pods
            : &usage_of(core, request.ns, *api::storage_resource(kGroup, "resourceclaims"), quotas);
  const auto objects = [&](std::string_view plural, std::string_view ns) {
    std::vector<ObjectPtr> out;
    for (const ItemPtr& item : core.all(kGroup, plural, ns)) out.push_back(object_of(item));
    return out;
  };
  const auto find_pod = [&](const std::string& name) {
    const ItemPtr item = core.find("", "pods", request.ns, name);
    return item ? object_of(item) : nullptr;
  };
  const std::vector<ObjectPtr> classes = objects("deviceclasses", "");
  std::vector<ObjectPtr> claims = objects("resourceclaims", request.ns);
  out.claimed = api::claimed_extended_resources(claims, classes, find_pod);
  if (!claim) return out;
  std::erase_if(claims,
                [&](const ObjectPtr& c) { return c->name() == api::object_meta(doc).name(); });
  claims.push_back(api::Object::make(doc));
  for (const auto& [name, count] : api::claimed_extended_resources(claims, classes, find_pod)) {
    if (count > amount_of(out.claimed, name))
      out.added[name] = count - amount_of(out.claimed, name);
  }
  return out;
}

ResourceList QuotaUsage::ExtendedUsage::apply(const std::string& quota,
                                              ResourceList& requested) const {
  ResourceList used;
  if (other == nullptr) return used;
  const Account& account = other->accounts.at(quota);
  if (account.has_scopes()) return used;
  for (const auto& [name, ignored] : pods->accounts.at(quota).used()) {
    if (!api::is_extended_quota(name)) continue;
    if (added.contains(name)) requested[name] = added.at(name);
    used[name] = amount_of(claimed, name) + amount_of(account.used(), name);
  }
  return used;
}

Result<void> QuotaUsage::charge(Call& call, const QuotaRequest& request,
                                const std::vector<ItemPtr>& quotas) {
  const Core& core = call.core;
  ResourceUsage& usage = usage_of(core, request.ns, request.resource, quotas);
  const ExtendedUsage extended = extended_usage(core, request, quotas);
  // Claims and pods take from the same limits of extended resources.
  const std::string_view kind =
      request.resource.is("resource.k8s.io", "resourceclaims") ? "pods" : request.resource.plural;
  store::Increment increment =
      kQuotaCharges.read(store_, store::checksum(kind, store::checksum(request.ns)));
  increment.amount = 0;
  increment.tolerance = kWholeLimit;
  for (auto& [name, account] : usage.accounts) {
    account.release_stuck_pods(core.env.clock->wall());
    SKIFF_CHECK(check_specified(request, call.target.subresource, name, account));
    ResourceList requested = account.increase(usage.group_resource, request.old, &request.doc);
    ResourceList used = extended.apply(name, requested);
    if (requested.empty()) continue;
    SKIFF_CHECK(check(request, name, account, requested, std::move(used), increment));
  }
  if (increment.amount != 0) call.dependencies.increments.push_back(std::move(increment));
  return {};
}

Result<void> QuotaUsage::admit(Call& call, const AdmissionRequest& request) {
  const api::Resource& resource = call.resource;
  const bool deletes_quota = request.object == nullptr && resource.is("", "resourcequotas");
  if (deletes_quota && call.core.all("", "resourcequotas", call.target.ns).size() == 1) {
    // Nothing would read these entries again, and their watches would keep old objects in memory.
    std::erase_if(usages_, [&](const auto& entry) {
      return keys::namespace_of(entry.first) == call.target.ns;
    });
  }
  if (!is_subject_to_quotas(request)) return {};
  const std::string& ns = call.target.ns;
  if (resource.is("", "resourcequotas")) {
    call.dependencies.increments.push_back(kQuotaChanges.read(store_, store::checksum(ns)));
  }
  const std::vector<ItemPtr> quotas = call.core.all("", "resourcequotas", ns);
  const QuotaRequest write{resource, ns, *request.object, request.old};
  SKIFF_CHECK(
      check_limited_resources(call.core.options.admission->limited_resources, write, quotas));
  if (quotas.empty()) {
    call.require_none("resourcequotas");
    return {};
  }
  // Fractions are comparable only under the same limits. The quotas themselves cannot be guards,
  // because their status changes with every write.
  const std::string changes = kQuotaChanges.key(store::checksum(ns));
  const Result<ItemPtr> changed = store_.get(changes);
  call.dependencies.guards.push_back(
      {store::Range::key(changes), changed ? (*changed)->modified : 0});
  return charge(call, write, quotas);
}

}  // namespace skiff::registry
