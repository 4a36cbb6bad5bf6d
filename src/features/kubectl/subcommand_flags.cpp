// Flags are declared for a whole verb. This refuses those that belong to another of its
// subcommands, which would otherwise be ignored.

#include "verbs.hpp"

namespace skiff::kubectl {
namespace {

struct FlagOwners {
  const char* verb;
  const char* flags;
  const char* subcommands;  // for `create secret` and `create service`, the subtypes; "-f": none
};

constexpr FlagOwners kFlagOwners[] = {
    {"create", "from-literal from-env-file", "configmap cm generic"},
    {"create", "from-file", "configmap cm generic docker-registry"},
    {"create", "type", "generic"},
    {"create", "cert key", "tls"},
    {"create", "docker-server docker-username docker-password docker-email", "docker-registry"},
    {"create", "image", "deployment deploy job cronjob cj"},
    {"create", "port replicas", "deployment deploy"},
    {"create", "from", "job"},
    {"create", "schedule restart", "cronjob cj"},
    {"create", "rule class", "ingress ing"},
    {"create", "tcp", "clusterip nodeport loadbalancer externalname"},
    {"create", "clusterip", "clusterip"},
    {"create", "node-port", "nodeport"},
    {"create", "external-name", "externalname"},
    {"create", "verb resource resource-name", "role clusterrole"},
    {"create", "non-resource-url", "clusterrole"},
    {"create", "role", "rolebinding"},
    {"create", "clusterrole user group serviceaccount", "rolebinding clusterrolebinding"},
    {"create", "hard", "quota resourcequota"},
    {"create", "min-available max-unavailable", "poddisruptionbudget pdb"},
    {"create", "selector", "poddisruptionbudget pdb -f"},
    {"create", "filename recursive", "-f"},
    {"create", "value global-default description preemption-policy", "priorityclass pc"},
    {"create", "duration", "token"},
    {"rollout", "dry-run to-revision", "undo"},
    {"rollout", "revision", "history status"},
    {"rollout", "timeout watch", "status"},
    {"rollout", "field-manager", "pause restart resume"},
    {"rollout", "output", "history pause restart resume undo"},
    {"set", "containers", "env resources"},
    {"set", "limits requests", "resources"},
    {"set", "list", "env"},
    {"set", "selector", "env image resources"},
};

}  // namespace

Result<void> check_subcommand_flags(const cmdutil::Flags& flags, const Request& r) {
  std::string subcommand = r.arguments.empty() ? "-f" : r.arguments[0];
  if (r.arguments.size() > 1 && lists_verb("secret service svc", subcommand)) {
    subcommand = r.arguments[1];
  }
  for (const FlagOwners& owners : kFlagOwners) {
    if (r.verb != owners.verb || lists_verb(owners.subcommands, subcommand)) continue;
    for (const std::string_view flag : split_nonempty(owners.flags, " ")) {
      if (!flags.given(flag)) continue;
      return bad_request(fmt::format("unknown flag --{} for {} {}", flag, r.verb, subcommand));
    }
  }
  return {};
}

}  // namespace skiff::kubectl
