// The ClusterRole aggregation controller: a ClusterRole with an aggregationRule has the rules of
// all roles that its selectors match. This is how a custom resource becomes part of "admin", "edit"
// and "view".
#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/selector.hpp"

namespace skiff::controllers {
namespace {

const Ref kRoles{"rbac.authorization.k8s.io", "v1", "clusterroles", "", "", ""};

class RoleAggregationController final : public LoopController {
 public:
  explicit RoleAggregationController(Context context)
      : LoopController(context), roles_(informer(kRoles)) {}

  std::string_view name() const override { return "clusterrole-aggregation"; }

  void watch(WorkQueue& queue) override {
    roles_.add_handler([this, &queue](const ObjectPtr& previous, const ObjectPtr& current) {
      const api::Object& changed = current ? *current : *previous;
      if (current && aggregates(*current)) {
        combined_.insert(current->name());
        queue.add(current->key());
      }
      if (!current) combined_.erase(changed.name());
      // Requeue the aggregated roles whose selectors match the old or new object.
      for (const std::string& name : combined_) {
        const ObjectPtr role = roles_.get("", name);
        if (!role || name == changed.name()) continue;
        if ((previous && selects(*role, *previous)) || (current && selects(*role, *current))) {
          queue.add(role->key());
        }
      }
    });
  }

  Task<Result<Outcome>> reconcile(NamespacedName key) override {
    Outcome outcome;
    const ObjectPtr role = roles_.get(key);
    if (!role || !aggregates(*role)) co_return outcome;
    Value rules = combine(*role);
    if (rules == (*role)["rules"] || (rules.empty() && (*role)["rules"].empty())) {
      co_return outcome;
    }
    Value next = role->root();
    next.set("rules", std::move(rules));
    Ref at = kRoles.at(key);
    SKIFF_CO_TRY(const ObjectPtr written, co_await update(std::move(at), std::move(next)));
    outcome.wrote(roles_, *written);
    co_return outcome;
  }

 private:
  static bool aggregates(const api::Object& role) { return !role["aggregationRule"].is_null(); }

  static bool selects(const api::Object& role, const api::Object& other) {
    for (const Value& text : role["aggregationRule"]["clusterRoleSelectors"].items()) {
      const auto selector = api::LabelSelector::from(text);
      if (selector && selector->matches(other.labels())) return true;
    }
    return false;
  }

  // Selector by selector and, within one, by name, each rule once: as upstream orders them.
  Value combine(const api::Object& role) const {
    Value rules = Value::array();
    std::set<const api::Object*> merged{&role};
    std::set<std::string> seen;
    for (const Value& text : role["aggregationRule"]["clusterRoleSelectors"].items()) {
      const auto selector = api::LabelSelector::from(text);
      if (!selector) continue;
      for (const auto& [key, other] : roles_.all()) {
        if (!selector->matches(other->labels()) || !merged.insert(other.get()).second) continue;
        for (const Value& rule : (*other)["rules"].items()) {
          if (seen.insert(api::to_json(rule)).second) rules.push_back(rule);
        }
      }
    }
    return rules;
  }

  Informer& roles_;
  std::set<std::string> combined_;  // roles with an aggregationRule
};

}  // namespace

std::unique_ptr<Controller> make_cluster_role(Context context, const Options&) {
  return std::make_unique<RoleAggregationController>(context);
}

}  // namespace skiff::controllers
