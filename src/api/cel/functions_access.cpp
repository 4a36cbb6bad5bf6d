// The CEL authorizer library:
// authorizer.group('apps').resource('deployments').check('create').allowed()
#include "cel/functions.hpp"
#include "formats/formats.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

using AuthorizerCheck = OpaqueOf<Opaque::Kind::authorizer>;
using Decision = OpaqueOf<Opaque::Kind::decision>;

// Returns the authorizer check with one more attribute set.
template <const char* part, bool required = false>
Result<Data> with(EvalContext&, AuthorizerCheck authorizer, const std::string& text) {
  if (required && skiff::trim(text).empty())
    return evaluation_error(std::string(part) + " must not be empty");
  Opaque next = authorizer.value;
  next.parts[part] = text;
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
constexpr char kReason[] = "reason";
constexpr char kError[] = "error";

Result<Data> service_account(EvalContext&, AuthorizerCheck authorizer, const std::string& ns,
                             const std::string& name) {
  if (!dns1123_subdomain_errors(name).empty())
    return evaluation_error("Invalid service account name");
  if (!dns1123_label_errors(ns).empty())
    return evaluation_error("Invalid service account namespace");
  Opaque next = authorizer.value;
  next.parts["user"] = "system:serviceaccount:" + ns + ":" + name;
  return make_opaque(std::move(next));
}

Result<Data> check_access(EvalContext& context, AuthorizerCheck authorizer,
                          const std::string& verb) {
  if (!context.bindings.authorizer) return no_overload();
  const auto part = [&](const char* name) {
    const auto at = authorizer->parts.find(name);
    return at == authorizer->parts.end() ? std::string() : at->second;
  };
  AccessRequest request;
  request.verb = verb;
  request.path = part(kPath);
  request.group = part(kGroup);
  request.resource = part(kResource);
  request.subresource = part(kSubresource);
  request.ns = part(kNamespace);
  request.name = part(kName);
  request.field_selector = part(kFieldSelector);
  request.label_selector = part(kLabelSelector);
  request.user = part("user");
  const AccessDecision decision = context.bindings.authorizer(request);
  return make_opaque({Opaque::Kind::decision,
                      decision.allowed ? "allowed" : "denied",
                      {{kReason, decision.reason}, {kError, decision.error}}});
}

Result<Data> allowed(EvalContext&, Decision decision) { return Data(decision->text == "allowed"); }

template <const char* part>
Result<Data> decision_text(EvalContext&, Decision decision) {
  return Data(decision->parts.at(part));
}
Result<Data> errored(EvalContext&, Decision decision) {
  return Data(!decision->parts.at(kError).empty());
}

constexpr FunctionEntry kAccessTable[] = {
    {"group", typed<with<kGroup>>, "authorizer.(string) groupcheck"},
    {"resource", typed<with<kResource, true>>, "groupcheck.(string) resourcecheck"},
    {"subresource", typed<with<kSubresource>>, "resourcecheck.(string) resourcecheck"},
    {"namespace", typed<with<kNamespace>>, "resourcecheck.(string) resourcecheck"},
    {"name", typed<with<kName>>, "resourcecheck.(string) resourcecheck"},
    {"path", typed<with<kPath, true>>, "authorizer.(string) pathcheck"},
    {"fieldSelector", typed<with<kFieldSelector>>, "resourcecheck.(string) resourcecheck", "",
     Scope::selectors},
    {"labelSelector", typed<with<kLabelSelector>>, "resourcecheck.(string) resourcecheck", "",
     Scope::selectors},
    {"serviceAccount", typed<service_account>, "authorizer.(string, string) authorizer"},
    {"check", typed<check_access>, "pathcheck.(string) decision;resourcecheck.(string) decision"},
    {"allowed", typed<allowed>, "decision.() bool"},
    {"reason", typed<decision_text<kReason>>, "decision.() string"},
    {"error", typed<decision_text<kError>>, "decision.() string"},
    {"errored", typed<errored>, "decision.() bool"},
};

}  // namespace

std::span<const FunctionEntry> access_functions() { return kAccessTable; }

}  // namespace skiff::api::cel
