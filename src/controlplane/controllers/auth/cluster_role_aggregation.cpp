// The ClusterRole aggregation controller: a ClusterRole with an aggregationRule has the rules of
// all roles that its selectors match. This is how a custom resource becomes part of "admin", "edit"
// and "view".
#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/editors/rbac.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {
namespace {

using api::rbacv1::ClusterRole;
using api::rbacv1::PolicyRule;

constexpr const char* kAggregated = "aggregated";  // an index of roles, and its only key

class RoleAggregationController final : public LoopController {
 public:
  explicit RoleAggregationController(Context context)
      : LoopController(context, "clusterrole-aggregation") {
    roles_.add_index(kAggregated, [](ClusterRole role) {
      return std::vector<std::string>(role.has_aggregation_rule() ? 1 : 0, kAggregated);
    });
    watches<ClusterRole>([this](ClusterRole changed) {
      auto roles = roles_.by_index(kAggregated, kAggregated);
      std::erase_if(roles, [&](const auto& role) {
        return role->name() != changed.name() && !selects(*role, changed);
      });
      return roles;
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const auto role = roles_.get(key);
    if (!role->has_aggregation_rule()) co_return outcome;
    ListDocument<PolicyRule> rules = aggregated_rules(*role);
    if (*rules == role->rules() || (rules->empty() && role->rules().empty())) co_return outcome;
    Document next(*role);
    next.edit().set_rules(std::move(rules));
    SKIFF_CO_CHECK(co_await roles_.update(std::move(next), &outcome));
    co_return outcome;
  }

 private:
  static bool selects(ClusterRole role, ClusterRole other) {
    for (const auto given : role.aggregation_rule().cluster_role_selectors()) {
      const auto selector = api::LabelSelector::from(given.json());
      if (selector && selector->matches(other.labels().json())) return true;
    }
    return false;
  }

  // Each rule once, in upstream's order: by selector, and then by the name of the role.
  ListDocument<PolicyRule> aggregated_rules(ClusterRole role) const {
    std::vector<Document<PolicyRule>> rules;
    std::set<std::string_view> merged{role.name()};
    std::set<std::string> seen;
    for (const auto given : role.aggregation_rule().cluster_role_selectors()) {
      const auto selector = api::LabelSelector::from(given.json());
      if (!selector) continue;
      for (const auto other : roles_.all()) {
        if (!selector->matches(other->labels().json())) continue;
        if (!merged.insert(other->name()).second) continue;
        for (const PolicyRule rule : other->rules()) {
          if (seen.insert(api::to_json(rule.json())).second) rules.emplace_back(rule);
        }
      }
    }
    return to_list(std::move(rules));
  }

  CachedResource<ClusterRole> roles_ = resource<ClusterRole>();
};

}  // namespace

std::unique_ptr<Controller> make_cluster_role_aggregation(Context context, const Options&) {
  return std::make_unique<RoleAggregationController>(context);
}

}  // namespace skiff::controllers
