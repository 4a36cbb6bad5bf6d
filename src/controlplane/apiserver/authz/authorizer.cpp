#include "authz/authorizer.hpp"

#include <algorithm>

#include "authz/access_webhook.hpp"
#include "authz/missing_rules.hpp"
#include "skiff/api/helpers/views.hpp"
#include "skiff/api/views/rbac.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

namespace rbacv1 = api::rbacv1;

const PolicyRule kEverything{{"*"}, {"*"}, {"*"}, {}, {}};
const PolicyRule kEveryUrl{{"*"}, {}, {}, {}, {"*"}};

bool is_master(const User& user) { return contains(user.groups, "system:masters"); }

// A follower reads the status from the leader, which must work with any configuration.
bool is_peer_status_request(const User& user, const Attributes& a) {
  return !a.is_resource && a.verb == "get" && a.path == "/skiff/v1/status" &&
         contains(user.groups, kServersGroup);
}

// The reason and error of an authorizer without an opinion are kept in case no later one decides.
void merge_result(Authorization& result, Authorization next) {
  if (next.decision != Decision::no_opinion) {
    result = std::move(next);
    return;
  }
  if (!next.reason.empty()) result.reason = std::move(next.reason);
  if (!next.error.empty()) result.error = std::move(next.error);
}

bool aggregates(const api::Value* role) {
  return !api::view_or_null<rbacv1::ClusterRole>(role)
              .aggregation_rule()
              .cluster_role_selectors()
              .empty();
}

// Upstream names the role, but with the resource of the binding.
Error missing_role(const api::Resource& bindings, const std::string& name) {
  Error error = registry::not_found_error(bindings, name);
  auto details = std::make_shared<ErrorDetails>(*error.details);
  details->causes.push_back({"RoleNotFound", "the role does not exist", "roleRef"});
  error.details = std::move(details);
  return error;
}

Result<bool> holds_rules(const std::vector<const PolicyRule*>& owned,
                         const std::vector<PolicyRule>& rules) {
  Budget comparisons(30'000'000);
  const bool holds = std::ranges::all_of(
      rules, [&](const PolicyRule& rule) { return PolicyRule::covered(rule, owned, comparisons); });
  if (holds || !comparisons.exceeded()) return holds;
  return Error{Code::forbidden,
               "failed to check the role for privilege escalation: too many rules to compare; "
               "split the role"};
}

}  // namespace

// The role system:node lists the resources; NodeAuthorizer selects the objects.
bool Authorizer::allows_node(const User& user, const Attributes& a) {
  const std::string node = NodeAuthorizer::node_of(user);
  if (node.empty()) return false;
  if (!a.is_resource && a.path == "/skiff/v1/tunnel") return true;
  const std::vector<PolicyRule>* rules = rbac_.role(true, "", "system:node");
  const auto allows = [&](const PolicyRule& rule) { return rule.allows(a); };
  return rules && std::ranges::any_of(*rules, allows) && nodes_.is_related(node, a);
}

std::optional<Authorization> Authorizer::consult(const Member& member, const User& user,
                                                 const Attributes& a) {
  switch (member.mode) {
    case Mode::node:
      if (allows_node(user, a)) return Authorization{Decision::allow, ""};
      break;
    case Mode::rbac: {
      std::string missing;
      if (rbac_.allows(user, a, &missing)) return Authorization{Decision::allow, kAllowedByRbac};
      if (!missing.empty()) return Authorization{Decision::no_opinion, "RBAC: " + missing};
      break;
    }
    case Mode::abac:
      if (member.abac->allows(user, a)) return Authorization{Decision::allow, ""};
      return Authorization{Decision::no_opinion, "No policy matched."};
    case Mode::webhook:
      return member.webhook->decide_locally(user, a);
    case Mode::always_allow:
      return Authorization{Decision::allow, ""};
    case Mode::always_deny:
      // As in kube-apiserver, a later authorizer can still allow the request.
      return Authorization{Decision::no_opinion, "Everything is forbidden."};
  }
  return Authorization();
}

bool Authorizer::advance(const Members& members, const User& user, const Attributes& a,
                         std::size_t& next, Authorization& result) {
  if (is_master(user) || is_peer_status_request(user, a)) result.decision = Decision::allow;
  for (; next < members.size() && result.decision == Decision::no_opinion; ++next) {
    std::optional<Authorization> known = consult(members[next], user, a);
    if (!known) return false;
    merge_result(result, std::move(*known));
  }
  return true;
}

Task<Authorization> Authorizer::authorize(const User* user, const Attributes* a) {
  Authorization result;
  const std::shared_ptr<const Members> members = members_;
  for (std::size_t next = 0; !advance(*members, *user, *a, next, result); ++next) {
    Authorization response = co_await (*members)[next].webhook->call(user, a);
    merge_result(result, std::move(response));
  }
  co_return result;
}

Task<Authorization> Authorizer::authorize_and_explain(const User* user, const Attributes* a) {
  Authorization result = co_await authorize(user, a);
  if (result.reason == kAllowedByRbac)
    result.reason += " by " + rbac_.binding_that_allows(*user, *a);
  co_return result;
}

Task<Authorization> Authorizer::authorize_in_process(const User* user, const Attributes* a) {
  Authorization result = co_await authorize(user, a);
  if (result.decision != Decision::no_opinion) co_return result;
  if (allows_node(*user, *a) || rbac_.allows(*user, *a)) result.decision = Decision::allow;
  co_return result;
}

Authorizer::Rules Authorizer::rules_for(const User& user, const std::string& ns) {
  const auto uses = [&](Mode mode) {
    return std::ranges::count(*members_, mode, &Member::mode) > 0;
  };
  Rules out;
  if (uses(Mode::rbac)) out.rules = rbac_.rules_for(user, ns, &out.error);
  for (const Member& member : *members_) {
    if (member.abac) member.abac->append_rules(user, ns, out.rules);
  }
  if (is_master(user) || uses(Mode::always_allow)) {
    out.rules.insert(out.rules.begin(), {&kEverything, &kEveryUrl});
  }
  out.incomplete =
      uses(Mode::webhook) || (uses(Mode::node) && !NodeAuthorizer::node_of(user).empty());
  return out;
}

Result<void> Authorizer::check_escalation(AccessChecks& checks, const User& user,
                                          const registry::Target& target, const api::Value& doc,
                                          const api::Value* old) {
  const api::Resource& resource = *target.resource;
  const std::string& ns = target.ns;
  const bool binding = resource.plural.ends_with("bindings");
  const auto& name = api::object_meta(doc).name();
  Attributes a{.verb = binding ? "bind" : "escalate",
               .group = std::string(resource.group),
               .resource = std::string(resource.plural),
               .ns = ns,
               .name = target.name};  // so resourceNames never match a POST
  std::vector<PolicyRule> granted;
  if (binding) {
    const bool cluster = rbacv1::RoleBinding(doc).role_ref().kind() == "ClusterRole";
    a.resource = cluster ? "clusterroles" : "roles";
    a.name = rbacv1::RoleBinding(doc).role_ref().name();
    if (checks.allows(user, a)) return {};
    const std::vector<PolicyRule>* rules = rbac_.role(cluster, ns, a.name);
    if (!rules) return missing_role(resource, a.name);
    granted = *rules;
  } else {
    if (checks.allows(user, a)) return {};
    granted = PolicyRule::parse(rbacv1::Role(doc).rules());
  }
  const auto owned = rbac_.rules_for(user, ns);
  const auto refuse = [&](const std::string& reason) {
    return Error{Code::forbidden, fmt::format(R"({}.{} "{}" is forbidden: {})", resource.plural,
                                              resource.group, name.view(), reason)};
  };
  SKIFF_TRY(const bool holds_granted, holds_rules(owned, granted));
  if (!holds_granted) {
    return refuse(fmt::format(
        "user \"{}\" (groups={}) is attempting to grant RBAC permissions not currently held:\n{}",
        user.name, quoted_list(user.groups), describe_missing_rules(granted, owned)));
  }
  if (binding || !(aggregates(&doc) || aggregates(old))) return {};
  // It can aggregate the rules of any role.
  SKIFF_TRY(const bool holds_all, holds_rules(owned, {kEverything, kEveryUrl}));
  if (!holds_all) return refuse("must have cluster-admin privileges to use the aggregationRule");
  return {};
}

Authorization AccessChecks::decide(const User& user, const Attributes& a) {
  if (pending_) return {};
  Authorization result;
  std::size_t next = 0;
  if (authorizer_.advance(*authorizer_.members_, user, a, next, result)) return result;
  if (const auto known = resolved_.find(key(user, a)); known != resolved_.end()) {
    return known->second;
  }
  if (resolved_.size() >= kMaxWebhookChecks) {
    return {Decision::deny, "the request needs too many authorization webhook calls"};
  }
  pending_ = std::make_unique<std::pair<User, Attributes>>(user, a);
  return {};
}

Result<void> AccessChecks::require(const User& user, const Attributes& a, Authorization* decided) {
  const Authorization result = decide(user, a);
  if (decided) *decided = result;
  if (result.allowed()) return {};
  Error error = forbidden_error(user, a);
  if (!result.reason.empty()) error.message += ": " + result.reason;
  return error;
}

Task<void> AccessChecks::resolve() {
  Authorization result = co_await authorizer_.authorize(&pending_->first, &pending_->second);
  resolved_.emplace(key(pending_->first, pending_->second), std::move(result));
  pending_.reset();
}

}  // namespace skiff::apiserver
