// The CEL authorizer library:
// authorizer.group('apps').resource('deployments').check('create').allowed()
#include "cel/functions.hpp"

namespace skiff::api::cel {
namespace {

using Arguments = std::span<const Data>;

// The question so far, with one more word in it.
template <const char* part>
Result<Data> with(Scope&, Arguments a) {
  const Thing* asked = thing_of(a[0], Thing::Kind::authorizer);
  const auto* text = a[1].get<std::string>();
  if (!asked || !text) return no_overload();
  Thing next = *asked;
  next.parts[part] = *text;
  return make_thing(std::move(next));
}

constexpr char kGroup[] = "group";
constexpr char kResource[] = "resource";
constexpr char kSubresource[] = "subresource";
constexpr char kNamespace[] = "namespace";
constexpr char kName[] = "name";
constexpr char kPath[] = "path";
constexpr char kFields[] = "fieldSelector";
constexpr char kLabels[] = "labelSelector";

Result<Data> service_account(Scope&, Arguments a) {
  const Thing* asked = thing_of(a[0], Thing::Kind::authorizer);
  const auto* ns = a[1].get<std::string>();
  const auto* name = a[2].get<std::string>();
  if (!asked || !ns || !name) return no_overload();
  Thing next = *asked;
  next.parts["user"] = "system:serviceaccount:" + *ns + ":" + *name;
  return make_thing(std::move(next));
}

Result<Data> check_access(Scope& scope, Arguments a) {
  const Thing* asked = thing_of(a[0], Thing::Kind::authorizer);
  const auto* verb = a[1].get<std::string>();
  if (!asked || !verb || !scope.bindings.authorizer) return no_overload();
  // Upstream counts a question to the authorizer as much as 350,000 steps.
  constexpr std::size_t kQuestion = 350'000;
  if (!scope.pay(kQuestion)) return too_costly();
  const auto part = [&](const char* name) {
    const auto at = asked->parts.find(name);
    return at == asked->parts.end() ? std::string() : at->second;
  };
  AccessQuestion question;
  question.verb = *verb;
  question.path = part(kPath);
  question.group = part(kGroup);
  question.resource = part(kResource);
  question.subresource = part(kSubresource);
  question.ns = part(kNamespace);
  question.name = part(kName);
  question.field_selector = part(kFields);
  question.label_selector = part(kLabels);
  question.user = part("user");
  const bool allowed = scope.bindings.authorizer(question);
  return make_thing({Thing::Kind::decision, allowed ? "allowed" : "denied", {}});
}

Result<Data> allowed(Scope&, Arguments a) {
  const Thing* decision = thing_of(a[0], Thing::Kind::decision);
  if (!decision) return no_overload();
  return Data(decision->text == "allowed");
}

Result<Data> nothing_said(Scope&, Arguments a) {
  if (!thing_of(a[0], Thing::Kind::decision)) return no_overload();
  return Data(std::string());
}

Result<Data> errored(Scope&, Arguments a) {
  if (!thing_of(a[0], Thing::Kind::decision)) return no_overload();
  return Data(false);
}

constexpr FunctionRow kAccessTable[] = {
    {"group", true, 1, 1, with<kGroup>},
    {"resource", true, 1, 1, with<kResource>},
    {"subresource", true, 1, 1, with<kSubresource>},
    {"namespace", true, 1, 1, with<kNamespace>},
    {"name", true, 1, 1, with<kName>},
    {"path", true, 1, 1, with<kPath>},
    {"fieldSelector", true, 1, 1, with<kFields>},
    {"labelSelector", true, 1, 1, with<kLabels>},
    {"serviceAccount", true, 2, 2, service_account},
    {"check", true, 1, 1, check_access},
    {"allowed", true, 0, 0, allowed},
    {"reason", true, 0, 0, nothing_said},
    {"error", true, 0, 0, nothing_said},
    {"errored", true, 0, 0, errored},
};

}  // namespace

std::span<const FunctionRow> access_functions() { return kAccessTable; }

}  // namespace skiff::api::cel
