// Writes type checking results to the status of ValidatingAdmissionPolicies.
#include "apimachinery/policy_types.hpp"
#include "controller.hpp"
#include "skiff/api/schema.hpp"

namespace skiff::controllers {
namespace {

const Ref kPolicies{
    "admissionregistration.k8s.io", "v1", "validatingadmissionpolicies", "", "", ""};

class PolicyStatus final : public LoopController {
 public:
  explicit PolicyStatus(Context context)
      : LoopController(context),
        policies_(informer(kPolicies)),
        definitions_(informer(resources::kCustomResourceDefinitions)) {}

  std::string_view name() const override { return "validatingadmissionpolicy-status"; }

  void watch(WorkQueue& queue) override {
    policies_.add_handler([&queue](const ObjectPtr&, const ObjectPtr& current) {
      if (current) queue.add(current->key());
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr policy = policies_.get(key);
    if (!policy) co_return outcome;
    const Value& generation = policy->metadata()["generation"];
    Value status = (*policy)["status"].is_object() ? (*policy)["status"] : Value::object();
    if (status["observedGeneration"].as_int() >= generation.as_int()) co_return outcome;
    const FindType find = [this](const std::string& group, const std::string& version,
                                 const std::string& resource, const std::string& kind) {
      return find_type(group, version, resource, kind);
    };
    Value checking = Value::object();
    Value warnings = expression_warnings(policy->root(), find);
    if (!warnings.empty()) checking.set("expressionWarnings", std::move(warnings));
    status.set("observedGeneration", generation);
    status.set("typeChecking", std::move(checking));
    SKIFF_CO_CHECK(co_await store_status(policies_, policy, std::move(status), &outcome));
    co_return outcome;
  }

 private:
  NamedType find_type(const std::string& group, const std::string& version,
                      const std::string& resource, const std::string& kind) const {
    const api::Resource* built_in = kind.empty() ? api::find_resource(group, version, resource)
                                                 : api::find_kind(group, version, kind);
    if (built_in) {
      return {group, version, std::string(built_in->kind), api::cel::type_of(*built_in->type)};
    }
    for (const auto& [key, definition] : definitions_.all()) {
      const Value& spec = (*definition)["spec"];
      const Value& names = spec["names"];
      const bool named = kind.empty() ? names["plural"].as_string() == resource
                                      : names["kind"].as_string() == kind;
      if (!named || spec["group"].as_string() != group) continue;
      for (const Value& v : spec["versions"].items()) {
        if (v["name"].as_string() != version) continue;
        return {group, version, names["kind"].as_string(),
                api::cel::type_of_schema(v["schema"]["openAPIV3Schema"], true)};
      }
    }
    return {};
  }

  Informer& policies_;
  Informer& definitions_;
};

}  // namespace

std::unique_ptr<Controller> make_policy_status(Context context, const Options&) {
  return std::make_unique<PolicyStatus>(context);
}

}  // namespace skiff::controllers
