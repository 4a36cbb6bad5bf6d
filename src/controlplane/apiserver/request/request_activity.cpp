#include "request/request_activity.hpp"

#include "skiff/lib/base/text.hpp"

namespace skiff::apiserver {
namespace {

Activity::View view_of_request(const registry::User& user, std::string_view verb,
                               std::string_view target) {
  if (std::ranges::count(user.groups, "system:masters") > 0)
    return {.resource = verb, .name = target};
  constexpr std::string_view kAccounts = "system:serviceaccount:";
  std::string_view rest = user.name, ns;
  if (rest.starts_with(kAccounts)) {
    rest.remove_prefix(kAccounts.size());
    ns = next_token(rest, ':');
  }
  // All other namespaces depend on kube-system, so its accounts are refused one by one. And an
  // authenticator may return any name.
  const bool is_label = ns.size() <= 63 && std::ranges::all_of(ns, [](char c) {
                          return (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') || c == '-';
                        });
  if (ns == "kube-system" || !is_label) ns = {};
  return {.resource = kUserRequest, .ns = ns, .name = user.name};
}

}  // namespace

RequestActivity::RequestActivity(const registry::UserPtr& user, std::string_view verb,
                                 std::string_view target)
    : RequestActivity(user, view_of_request(*user, verb, target)) {}

RequestActivity::RequestActivity(registry::UserPtr user, const Activity::View& view)
    : user_(std::move(user)), activity_(kRequestOperation, view.ns, view.name, view.resource) {}

Result<void> RequestActivity::check() const {
  if (!activity_.quarantined()) return {};
  return unavailable(
      "this request is refused for a while, because the server died repeatedly; an administrator "
      "finds the cause with `skiff status`");
}

}  // namespace skiff::apiserver
