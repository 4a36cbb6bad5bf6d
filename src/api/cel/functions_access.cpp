// The CEL authorizer library:
// authorizer.group('apps').resource('deployments').check('create').allowed()
#include "cel/functions.hpp"

namespace skiff::api::cel {
namespace {

// Returns the authorizer check with one more attribute set.
template <const char* part>
Result<Data> with(EvalContext&, Arguments a) {
  const Opaque* authorizer = opaque_of(a[0], Opaque::Kind::authorizer);
  const auto* text = a[1].get<std::string>();
  if (!authorizer || !text) return no_overload();
  Opaque next = *authorizer;
  next.parts[part] = *text;
  return make_opaque(std::move(next));
}

constexpr char kGroup[] = "group";
constexpr char kResource[] = "resource";
constexpr char kSubresource[] = "subresource";
constexpr char kNamespace[] = "namespace";
constexpr char kName[] = "name";
constexpr char kPath[] = "path";
constexpr char kFieldSelector[] = "fieldSelector";
constexpr char kLabelSelector[] = "labelSelector";

Result<Data> service_account(EvalContext&, Arguments a) {
  const Opaque* authorizer = opaque_of(a[0], Opaque::Kind::authorizer);
  const auto* ns = a[1].get<std::string>();
  const auto* name = a[2].get<std::string>();
  if (!authorizer || !ns || !name) return no_overload();
  Opaque next = *authorizer;
  next.parts["user"] = "system:serviceaccount:" + *ns + ":" + *name;
  return make_opaque(std::move(next));
}

Result<Data> check_access(EvalContext& context, Arguments a) {
  const Opaque* authorizer = opaque_of(a[0], Opaque::Kind::authorizer);
  const auto* verb = a[1].get<std::string>();
  if (!authorizer || !verb || !context.bindings.authorizer) return no_overload();
  // Upstream charges a cost of 350,000 per authorizer check.
  constexpr std::size_t kCheckCost = 350'000;
  if (!context.deduct(kCheckCost)) return cost_limit_error();
  const auto part = [&](const char* name) {
    const auto at = authorizer->parts.find(name);
    return at == authorizer->parts.end() ? std::string() : at->second;
  };
  AccessRequest request;
  request.verb = *verb;
  request.path = part(kPath);
  request.group = part(kGroup);
  request.resource = part(kResource);
  request.subresource = part(kSubresource);
  request.ns = part(kNamespace);
  request.name = part(kName);
  request.field_selector = part(kFieldSelector);
  request.label_selector = part(kLabelSelector);
  request.user = part("user");
  const bool allowed = context.bindings.authorizer(request);
  return make_opaque({Opaque::Kind::decision, allowed ? "allowed" : "denied", {}});
}

Result<Data> allowed(EvalContext&, Arguments a) {
  const Opaque* decision = opaque_of(a[0], Opaque::Kind::decision);
  if (!decision) return no_overload();
  return Data(decision->text == "allowed");
}

Result<Data> empty_decision_text(EvalContext&, Arguments a) {
  if (!opaque_of(a[0], Opaque::Kind::decision)) return no_overload();
  return Data(std::string());
}

Result<Data> errored(EvalContext&, Arguments a) {
  if (!opaque_of(a[0], Opaque::Kind::decision)) return no_overload();
  return Data(false);
}

constexpr FunctionEntry kAccessTable[] = {
    {"group", with<kGroup>, "authorizer.(string) groupcheck"},
    {"resource", with<kResource>, "groupcheck.(string) resourcecheck"},
    {"subresource", with<kSubresource>, "resourcecheck.(string) resourcecheck"},
    {"namespace", with<kNamespace>, "resourcecheck.(string) resourcecheck"},
    {"name", with<kName>, "resourcecheck.(string) resourcecheck"},
    {"path", with<kPath>, "authorizer.(string) pathcheck"},
    {"fieldSelector", with<kFieldSelector>, "resourcecheck.(string) resourcecheck"},
    {"labelSelector", with<kLabelSelector>, "resourcecheck.(string) resourcecheck"},
    {"serviceAccount", service_account, "authorizer.(string, string) authorizer"},
    {"check", check_access, "pathcheck.(string) decision;resourcecheck.(string) decision"},
    {"allowed", allowed, "decision.() bool"},
    {"reason", empty_decision_text, "decision.() string"},
    {"error", empty_decision_text, "decision.() string"},
    {"errored", errored, "decision.() bool"},
};

}  // namespace

std::span<const FunctionEntry> access_functions() { return kAccessTable; }

}  // namespace skiff::api::cel
