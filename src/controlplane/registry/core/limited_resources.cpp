#include "core/limited_resources.hpp"

#include <set>

#include "core/errors.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/controlplane/registry/registry.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::registry {
namespace {

// What needs a quota.
struct LimitedUse {
  std::set<std::string> resources;  // keys of spec.hard
  std::set<std::string> scopes;     // by name
};

std::string scope_name_of(const api::Value& scope) {
  return api::corev1::ScopedResourceSelectorRequirement(scope).scope_name().str();
}

LimitedUse limited_use(const std::vector<LimitedResource>& limited, const api::GroupResource& kind,
                       const api::Value& doc, const api::ResourceList& usage) {
  LimitedUse out;
  for (const LimitedResource& entry : limited) {
    // As upstream, a scope applies to its own kind, whichever resource the entry names.
    for (const api::Value& scope : entry.match_scopes) {
      if (api::in_quota_scope(kind, doc, scope)) out.scopes.insert(scope_name_of(scope));
    }
    if (entry.group != kind.group || entry.resource != kind.resource) continue;
    for (const auto& [name, amount] : usage) {
      for (const std::string& part : entry.match_contains) {
        if (amount > api::Quantity() && name.find(part) != name.npos) out.resources.insert(name);
      }
    }
  }
  return out;
}

bool exceeds_any(const api::ResourceList& usage, api::ResourceList before) {
  return std::ranges::any_of(usage,
                             [&](const auto& entry) { return entry.second > before[entry.first]; });
}

}  // namespace

Result<void> check_limited_resources(const std::vector<LimitedResource>& limited,
                                     const QuotaRequest& request,
                                     const std::vector<store::ItemPtr>& quotas) {
  if (limited.empty()) return {};
  const api::GroupResource kind{std::string(request.resource.group),
                                std::string(request.resource.plural)};
  const api::ResourceList usage = api::quota_usage(kind, request.doc);
  LimitedUse uncovered = limited_use(limited, kind, request.doc, usage);
  if (uncovered.resources.empty() && uncovered.scopes.empty()) return {};
  bool increases = !request.old || exceeds_any(usage, api::quota_usage(kind, *request.old));
  for (const store::ItemPtr& item : quotas) {
    const api::ObjectPtr quota = object_of(item);
    const auto spec = api::corev1::ResourceQuota(quota->root()).spec();
    bool applies = true, applied = true;
    for (const api::Value& scope : api::quota_scopes(spec.json())) {
      const bool matches = api::in_quota_scope(kind, request.doc, scope);
      if (matches) uncovered.scopes.erase(scope_name_of(scope));
      applies = applies && matches;
      applied = applied && request.old && api::in_quota_scope(kind, *request.old, scope);
    }
    for (const api::Member& m : spec.hard().members()) {
      if (!applies || api::quota_group_resource(m.name) != kind) continue;
      uncovered.resources.erase(std::string(m.name));
      increases = increases || !applied;
    }
  }
  if (!increases || (uncovered.resources.empty() && uncovered.scopes.empty())) return {};
  const std::string reason =
      uncovered.resources.empty()
          ? "insufficient quota to match these scopes: " +
                join(std::vector(uncovered.scopes.begin(), uncovered.scopes.end()), ",")
          : "insufficient quota to consume: " +
                join(std::vector(uncovered.resources.begin(), uncovered.resources.end()), ",");
  return errors::forbidden(request.resource, api::object_meta(request.doc).name(), reason);
}

}  // namespace skiff::registry
