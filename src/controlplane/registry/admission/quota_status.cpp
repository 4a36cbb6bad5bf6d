#include "skiff/controlplane/registry/quota_status.hpp"

#include "core/errors.hpp"
#include "core/limited_resources.hpp"
#include "core/quota_usage.hpp"
#include "skiff/api/editors/core.hpp"
#include "skiff/lib/base/text.hpp"
#include "storage/keys.hpp"
#include "write/plan.hpp"

namespace skiff::registry {
namespace {

// Returns the quota with the write added to status.used, or nullopt if it takes nothing from it.
Result<std::optional<Value>> charged_quota(api::corev1::ResourceQuota quota,
                                           const QuotaRequest& write,
                                           std::string_view subresource) {
  const api::GroupResource kind{std::string(write.resource.group),
                                std::string(write.resource.plural)};
  const Value& hard = quota.status().hard().json();
  api::Document limits(quota.spec());
  limits.edit().set_hard(quota.status().hard());
  const api::QuotaTally tally(std::move(limits).release());
  SKIFF_CHECK(check_specified(write, subresource, quota.name(), tally));
  const api::ResourceList requested = tally.increase(kind, write.old, &write.doc);
  if (requested.empty()) return std::optional<Value>();
  api::ResourceList used = api::amounts_of(quota.status().used().json());
  std::vector<std::string> names;
  for (const auto& [name, ignored] : tally.used()) {
    if (api::quota_group_resource(name) == kind) names.push_back(name);
  }
  if (!std::ranges::all_of(names, [&](const std::string& name) { return used.contains(name); })) {
    return errors::forbidden(write.resource, api::object_meta(write.doc).name(),
                             fmt::format("status unknown for quota: {}, resources: {}",
                                         quota.name().view(), join(names, ",")));
  }
  SKIFF_CHECK(check_quota_limits(write, quota.name(), requested, used, api::amounts_of(hard)));
  api::Document next(quota);
  for (const auto& [name, amount] : requested)
    next.edit().status().used().set(name, Value((used[name] + amount).to_string()));
  return std::optional(std::move(next).release());
}

class QuotaStatusPlugin final : public AdmissionPlugin {
 public:
  explicit QuotaStatusPlugin(Registry& registry) : registry_(registry) {}

  Result<Verdict> validate(const AdmissionRequest& request) override {
    SKIFF_CHECK(renew(request));
    return Verdict::admitted;
  }

  Result<void> renew(const AdmissionRequest& request) override {
    // A quota's write could not also change that quota's status.
    if (!is_subject_to_quotas(request) || request.resource->is("", "resourcequotas")) return {};
    const api::Resource& quotas = *api::storage_resource("", "resourcequotas");
    const QuotaRequest write{*request.resource, request.target->ns, *request.object, request.old};
    SKIFF_TRY(const auto page,
              registry_.store().range(store::Range::prefix(keys::of(quotas, write.ns, ""))));
    SKIFF_CHECK(check_limited_resources(registry_.options().admission->limited_resources, write,
                                        page.items));
    for (const ItemPtr& item : page.items) {
      const ObjectPtr quota = object_of(item);
      SKIFF_TRY(const auto charged, charged_quota(api::corev1::ResourceQuota(quota->root()), write,
                                                  request.target->subresource));
      if (charged) request.dependencies->puts.push_back(put_op(quotas, *item, *charged));
    }
    return {};
  }

 private:
  Registry& registry_;
};

}  // namespace

std::shared_ptr<AdmissionPlugin> make_quota_status_plugin(Registry& registry) {
  return std::make_shared<QuotaStatusPlugin>(registry);
}

}  // namespace skiff::registry
