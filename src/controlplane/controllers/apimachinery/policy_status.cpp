// Writes type checking results to the status of ValidatingAdmissionPolicies.
#include "apimachinery/policy_types.hpp"
#include "custom_resources.hpp"
#include "skiff/api/editors/apiextensions.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::controllers {
namespace {

class PolicyStatus final : public LoopController {
 public:
  explicit PolicyStatus(Context context)
      : LoopController(context, "validatingadmissionpolicy-status") {}

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto policy = policies_.get(key);
    if (!policy || policy->status().observed_generation() >= policy->generation())
      co_return outcome;
    WholeCrds crds;
    const FindType find = [&](const std::string& group, const std::string& version,
                              const std::string& resource, const std::string& kind) {
      return find_type(group, version, resource, kind, crds);
    };
    // The cache lacks the schemas, so the first check finds out which are needed.
    Document<TypeChecking> checked = check_types(*policy, find);
    for (auto& [name, crd] : crds) {
      client::ListOptions options;
      options.field_selector = "metadata.name=" + name;
      SKIFF_CO_TRY(const client::List list,
                   co_await context_.informers->client().list(definitions_.ref(), options));
      if (!list.items.empty()) crd = Ptr<Crd>(list.items.front());
    }
    if (!crds.empty()) checked = check_types(*policy, find);
    Document status(policy->status());
    status.edit()
        .set_observed_generation(policy->generation())
        .set_type_checking(std::move(checked));
    SKIFF_CO_CHECK(co_await policies_.store_status(policy, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  using WholeCrds = std::map<std::string, Ptr<Crd>>;  // by name; null until it has been read

  NamedType find_type(const std::string& group, const std::string& version,
                      const std::string& resource, const std::string& kind, WholeCrds& crds) const {
    const api::Resource* built_in = kind.empty() ? api::find_resource(group, version, resource)
                                                 : api::find_kind(group, version, kind);
    if (built_in) {
      return {group, version, std::string(built_in->kind), api::cel::type_of(*built_in->type)};
    }
    for (const auto definition : definitions_.all()) {
      const auto spec = definition->spec();
      const bool named =
          kind.empty() ? spec.names().plural() == resource : spec.names().kind() == kind;
      if (!named || spec.group() != group) continue;
      const Ptr<Crd>& whole = crds[definition->key().name];
      for (const auto v : (whole ? whole->spec() : spec).versions()) {
        if (v.name() != version) continue;
        return {group, version, spec.names().kind(),
                api::cel::type_of_schema(v.schema().open_apiv3_schema().json(), true)};
      }
    }
    return {};
  }

  CachedResource<ValidatingAdmissionPolicy> policies_ = reconciles<ValidatingAdmissionPolicy>();
  CachedResource<Crd> definitions_ = resource<Crd>();
};

}  // namespace

std::unique_ptr<Controller> make_policy_status(Context context, const Options&) {
  return std::make_unique<PolicyStatus>(context);
}

}  // namespace skiff::controllers
