#include "admission/admission_review.hpp"
#include "skiff/api/codec.hpp"
#include "skiff/api/views/meta.hpp"
#include "skiff/base/pacer.hpp"

namespace skiff::apiserver {
namespace {

namespace metav1 = api::metav1;

using api::Value;
using registry::AdmissionRequest;
using registry::Operation;

Value kind_of(std::string_view group, std::string_view version, std::string_view kind) {
  return Value::object({{"group", group}, {"version", version}, {"kind", kind}});
}

Value resource_of(const api::Resource& r) {
  return Value::object({{"group", r.group}, {"version", r.version}, {"resource", r.plural}});
}

// Returns the kind of the reviewed object: that of the resource or of its subresource.
Value document_kind(const api::Resource& r, const std::string& subresource) {
  const api::Subresource* sub = r.subresource(subresource);
  if (sub && !sub->version.empty()) return kind_of(sub->group, sub->version, sub->kind);
  return kind_of(r.group, r.version, sub ? sub->kind : r.kind);
}

Value user_info(const User& user) {
  Value out = Value::object({{"username", user.name}});
  if (!user.uid.empty()) out.set("uid", user.uid);
  Value groups = Value::array();
  for (const std::string& g : user.groups) groups.push_back(g);
  out.set("groups", std::move(groups));
  for (const auto& [key, values] : user.extra) {
    Value list = Value::array();
    for (const std::string& v : values) list.push_back(v);
    out.member("extra").set(key, std::move(list));
  }
  return out;
}

struct OperationName {
  std::string_view name;
  std::string_view options;
};

OperationName operation_name(Operation operation) {
  switch (operation) {
    case Operation::create:
      return {"CREATE", "CreateOptions"};
    case Operation::update:
      return {"UPDATE", "UpdateOptions"};
    case Operation::remove:
      return {"DELETE", "DeleteOptions"};
    case Operation::connect:
      return {"CONNECT", ""};
  }
  return {};
}

Value options_of(const AdmissionRequest& request, std::string_view kind) {
  Value out = Value::object({{"kind", kind}, {"apiVersion", "meta.k8s.io/v1"}});
  if (request.dry_run()) out.member("dryRun").push_back("All");
  const api::DeleteOptions* how = request.delete_options;
  if (!how) {
    if (!request.context->manager.empty()) out.set("fieldManager", request.context->manager);
    return out;
  }
  if (how->grace_period_seconds) out.set("gracePeriodSeconds", *how->grace_period_seconds);
  if (!how->propagation_policy.empty()) out.set("propagationPolicy", how->propagation_policy);
  if (!how->uid.empty()) out.member("preconditions").set("uid", how->uid);
  if (!how->resource_version.empty())
    out.member("preconditions").set("resourceVersion", how->resource_version);
  return out;
}

}  // namespace

Result<void> VersionedAttributes::change(Value next) {
  const metav1::PartialObjectMetadata before(object);
  if (before.kind() == requested_resource->kind) {
    SKIFF_CHECK(api::decode(*requested_resource->type, next, nullptr));
    api::apply_defaults(*requested_resource, next);
  }
  const metav1::PartialObjectMetadata after(next);
  const bool same = after.kind() == before.kind() && after.api_version() == before.api_version() &&
                    after.metadata().namespace_() == before.metadata().namespace_() &&
                    (old.is_null() || after.metadata().name() == before.metadata().name());
  if (!same)
    return Error{Code::internal, "the kind, version, namespace or name of the object was changed"};
  object = std::move(next);
  return {};
}

Error rejection(const AdmissionRequest& request, Code code, const std::string& reason) {
  const api::Resource& r = *request.target->resource;
  auto details = std::make_shared<ErrorDetails>();
  details->group = r.group;
  details->kind = r.plural;
  details->name = request.name();
  details->causes.push_back({"", reason, ""});
  std::string text = details->kind + (r.group.empty() ? "" : "." + details->group) + " \"" +
                     details->name + "\" is forbidden: " + reason;
  return {code, std::move(text), std::move(details)};
}

Value request_document(const api::Resource& requested, const AdmissionRequest& request) {
  const registry::Target& target = *request.target;
  const api::Resource& served = *target.resource;
  const auto [operation, options] = operation_name(request.operation);
  Value out = Value::object({{"kind", document_kind(requested, target.subresource)}});
  out.set("resource", resource_of(requested));
  if (!target.subresource.empty()) out.set("subResource", target.subresource);
  out.set("requestKind", document_kind(served, target.subresource));
  out.set("requestResource", resource_of(served));
  if (!target.subresource.empty()) out.set("requestSubResource", target.subresource);
  if (!request.name().empty()) out.set("name", request.name());
  if (!target.ns.empty()) out.set("namespace", target.ns);
  if (served.group.empty() && served.kind == "Namespace") out.set("namespace", request.name());
  out.set("operation", operation);
  out.set("userInfo", user_info(*request.context->user));
  out.set("dryRun", request.dry_run());
  if (!options.empty()) out.set("options", options_of(request, options));
  return out;
}

api::ObjectPtr namespace_of(registry::Registry& registry, const AdmissionRequest& request) {
  const registry::Target& target = *request.target;
  if (!target.resource->namespaced || target.ns.empty()) return nullptr;
  const auto ns = registry.get({api::find_resource("", "v1", "namespaces"), "", target.ns, ""});
  return ns ? registry::object_of(*ns) : nullptr;
}

RequestExpressions::RequestExpressions(registry::Registry& registry, Authorizer& authorizer,
                                       const VersionedAttributes& shown,
                                       const AdmissionRequest& request)
    : pacer_(registry.pacer()),
      checks_(authorizer),
      request_(request_document(*shown.requested_resource, request)),
      namespace_(namespace_of(registry, request)) {
  set("object", &shown.object);
  set("oldObject", &shown.old);
  set("request", &request_);
  set("namespaceObject", namespace_ ? &namespace_->root() : nullptr);
  const registry::Target& target = *request.target;
  bindings_.request.group = target.resource->group;
  bindings_.request.resource = target.resource->plural;
  bindings_.request.subresource = target.subresource;
  bindings_.request.ns = target.ns;
  bindings_.request.name = request.name();
  const registry::UserPtr user = request.context->user;
  bindings_.authorizer = [this, user](const api::cel::AccessRequest& q) {
    Attributes a;
    a.verb = q.verb;
    a.is_resource = q.path.empty();
    a.path = q.path;
    a.group = q.group;
    a.resource = q.resource;
    a.subresource = q.subresource;
    a.ns = q.ns;
    a.name = q.name;
    a.narrow(q.label_selector, q.field_selector);
    if (q.user.empty()) return checks_.allows(*user, a);
    User account;
    account.name = q.user;
    const std::string ns = q.user.substr(q.user.find(':', 7) + 1);
    account.groups = {"system:serviceaccounts", "system:authenticated",
                      "system:serviceaccounts:" + ns.substr(0, ns.find(':'))};
    return checks_.allows(account, a);
  };
}

Task<Result<Value>> RequestExpressions::evaluate(const api::cel::Program* program) {
  const std::uint64_t budget = budget_;
  Result<Value> value = program->evaluate(bindings_, budget_);
  while (checks_.pending()) {
    co_await checks_.resolve();
    budget_ = budget;
    bindings_.known.reset();  // a variable may hold a provisional result
    value = program->evaluate(bindings_, budget_);
  }
  constexpr std::size_t kWorkPerCostUnit = 4;
  work_ += kWorkPerCostUnit * (budget - budget_);
  if (work_ >= Pacer::kMinWork) co_await pacer_.take_turn(std::exchange(work_, 0));
  if (value) co_return value;
  if (budget_ == 0)
    co_return Error{
        Code::too_large,
        "validation failed due to running out of cost budget, no further validation rules "
        "will be run"};
  co_return annotate(value.error(), "expression '" + program->text() + "' resulted in error");
}

Task<Result<bool>> RequestExpressions::all_match(const std::vector<api::cel::Program>* conditions) {
  std::optional<Error> failure;
  for (const api::cel::Program& c : *conditions) {
    const auto verdict = co_await evaluate(&c);
    if (!verdict) {
      failure = verdict.error();
    } else if (!verdict->as_bool()) {
      co_return false;
    }
  }
  if (failure) co_return *failure;
  co_return true;
}

}  // namespace skiff::apiserver
