#include "restore_order.hpp"

#include <algorithm>

#include "restore_reads.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/admissionregistration.hpp"

namespace skiff::history {
namespace {

enum class Phase : std::uint8_t { plain, limit_range, quota, workload, admission_input, removal };

bool is_parameter(const RestoreStep& step, const AdmissionParameter& parameter) {
  const std::string_view version = parameter.api_version;
  const std::size_t slash = version.find('/');
  const std::string_view group = slash == std::string_view::npos ? "" : version.substr(0, slash);
  if (step.resource->group != group || step.resource->kind != parameter.kind) return false;
  if (!parameter.name.empty()) return step.name == parameter.name;
  const auto has_labels = [&](const api::Value& object) {
    return std::ranges::all_of(parameter.labels.members(), [&](const api::Member& label) {
      return api::object_meta(object).labels()[label.name] == label.value.as_string();
    });
  };
  return has_labels(step.document) || has_labels(step.before);
}

Phase phase_of(const RestoreStep& step, std::span<const AdmissionParameter> parameters) {
  const api::Resource& r = *step.resource;
  if (step.type == RestoreStep::Type::remove) return Phase::removal;
  const bool changes_permissions =
      step.type == RestoreStep::Type::update && r.group == "rbac.authorization.k8s.io";
  if (changes_permissions || r.group == "admissionregistration.k8s.io" ||
      std::ranges::any_of(parameters, [&](const auto& p) { return is_parameter(step, p); })) {
    return Phase::admission_input;
  }
  if (r.is("", "limitranges")) return Phase::limit_range;
  if (r.is("", "resourcequotas")) return Phase::quota;
  if (api::find_resource(r.group, r.version, r.plural) == nullptr) return Phase::workload;
  const bool plain = r.group.empty() ? r.plural != "replicationcontrollers"
                                     : r.group == "policy" || r.group.ends_with(".k8s.io");
  return plain ? Phase::plain : Phase::workload;
}

bool is_counted_by(const RestoreStep& quota, const RestoreStep& step) {
  const api::Resource& r = *step.resource;
  if (step.type != RestoreStep::Type::create) return false;
  const auto hard = api::corev1::ResourceQuota(quota.document).spec().hard();
  return hard.contains(r.plural) ||
         hard.contains(fmt::format("count/{}{}{}", r.plural, r.group.empty() ? "" : ".", r.group));
}

Task<Result<api::Value>> read_admission_list(Session* s, std::string plural) {
  Result<api::Value> list =
      co_await read_document(s, "/apis/admissionregistration.k8s.io/v1/" + plural);
  if (!list && list.error().code == Code::forbidden) co_return api::Value();
  co_return list;
}

}  // namespace

// Both kinds of policies have these fields.
Task<Result<std::vector<AdmissionParameter>>> read_admission_parameters(Session* s) {
  using Bindings = api::admissionregistrationv1::ValidatingAdmissionPolicyBindingList;
  using Policies = api::admissionregistrationv1::ValidatingAdmissionPolicyList;
  std::vector<AdmissionParameter> out;
  for (const std::string kind : {"validating", "mutating"}) {
    SKIFF_CO_TRY(const api::Value bindings,
                 co_await read_admission_list(s, kind + "admissionpolicybindings"));
    if (Bindings(bindings).items().empty()) continue;
    SKIFF_CO_TRY(const api::Value policies,
                 co_await read_admission_list(s, kind + "admissionpolicies"));
    for (const auto binding : Bindings(bindings).items()) {
      const auto reference = binding.spec().param_ref();
      const auto policy = Policies(policies).items().find_if(
          [&](auto one) { return one.name() == binding.spec().policy_name(); });
      if (!reference.is_set() || !policy.is_set()) continue;
      const auto type = policy.spec().param_kind();
      out.push_back({type.api_version(), type.kind(), reference.name(),
                     reference.selector().match_labels().json()});
    }
  }
  co_return out;
}

void order_for_admission(std::vector<RestoreStep>& steps,
                         std::span<const AdmissionParameter> parameters) {
  std::ranges::stable_sort(steps, {}, [&](const auto& step) { return phase_of(step, parameters); });
  for (auto quota = steps.end(); quota != steps.begin();) {
    if (!(--quota)->resource->is("", "resourcequotas")) continue;
    auto end = steps.end();
    while (end != quota + 1 && !is_counted_by(*quota, end[-1])) --end;
    std::rotate(quota, quota + 1, end);
  }
}

}  // namespace skiff::history
