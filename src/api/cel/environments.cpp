// The types of the variables that Kubernetes declares for its expressions.
#include "cel/signatures.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::api::cel {
namespace {

// An object type with `fields`, and with those in the list `strings`, separated by spaces.
TypePtr record_type(std::string_view name, std::string_view strings, Variables fields = {}) {
  for (const std::string_view field : split_nonempty(strings, " "))
    fields.emplace(field, plain_type(Type::Kind::string));
  return object_type("kubernetes." + std::string(name), std::move(fields));
}

TypePtr list_of(TypePtr element) { return container_type(Type::Kind::list, {std::move(element)}); }

Variables group_fields() {
  return {{"groups", parse_type("list(string)")},
          {"extra", parse_type("map(string, list(string))")}};
}

TypePtr admission_request_type() {
  const TypePtr kind = record_type("GroupVersionKind", "group version kind");
  const TypePtr resource = record_type("GroupVersionResource", "group version resource");
  return record_type("AdmissionRequest", "subResource requestSubResource name namespace operation",
                     {{"kind", kind},
                      {"requestKind", kind},
                      {"resource", resource},
                      {"requestResource", resource},
                      {"userInfo", user_type()},
                      {"dryRun", parse_type("bool")},
                      {"options", parse_type("dyn")}});
}

// Not the type of the API: it lacks some fields, and has UID for uid.
TypePtr namespace_type() {
  const TypePtr time = parse_type("timestamp"), number = parse_type("int");
  const TypePtr names = parse_type("list(string)"), labels = parse_type("map(string, string)");
  const TypePtr condition = record_type("NamespaceCondition", "status type message reason",
                                        {{"lastTransitionTime", time}});
  const TypePtr metadata =
      record_type("NamespaceMetadata", "name generateName namespace UID resourceVersion",
                  {{"labels", labels},
                   {"annotations", labels},
                   {"creationTimestamp", time},
                   {"deletionTimestamp", time},
                   {"deletionGracePeriodSeconds", number},
                   {"generation", number},
                   {"finalizers", names}});
  return record_type(
      "Namespace", "",
      {{"metadata", metadata},
       {"spec", record_type("NamespaceSpec", "", {{"finalizers", names}})},
       {"status", record_type("NamespaceStatus", "phase", {{"conditions", list_of(condition)}})}});
}

}  // namespace

const Variables& admission_variables() {
  static const Variables all = {{"object", parse_type("dyn")},
                                {"oldObject", parse_type("dyn")},
                                {"request", admission_request_type()},
                                {"namespaceObject", namespace_type()},
                                {"authorizer", parse_type("authorizer")}};
  return all;
}

TypePtr type_of_variable(const TypePtr& result) {
  using Kind = Type::Kind;
  const Kind kind = result->kind;
  if (kind == Kind::object || kind == Kind::optional || kind == Kind::type)
    return plain_type(Kind::dyn);
  std::vector<TypePtr> inner;
  for (const TypePtr& t : result->inner) inner.push_back(type_of_variable(t));
  return container_type(kind, std::move(inner));
}

TypePtr user_type() { return record_type("UserInfo", "username uid", group_fields()); }

TypePtr access_review_type() {
  const TypePtr requirement =
      record_type("SelectorRequirement", "key operator", {{"values", parse_type("list(string)")}});
  const Variables selector = {{"requirements", list_of(requirement)}};
  Variables fields = group_fields();
  fields["nonResourceAttributes"] = record_type("NonResourceAttributes", "path verb");
  fields["resourceAttributes"] = record_type(
      "ResourceAttributes", "namespace verb group version resource subresource name",
      {{"fieldSelector", record_type("FieldSelectorAttributes", "rawSelector", selector)},
       {"labelSelector", record_type("LabelSelectorAttributes", "rawSelector", selector)}});
  return record_type("SubjectAccessReviewSpec", "user uid", std::move(fields));
}

TypePtr json_patch_type() {
  const TypePtr text = parse_type("string");
  return object_type("JSONPatch",
                     {{"op", text}, {"path", text}, {"from", text}, {"value", parse_type("dyn")}});
}

}  // namespace skiff::api::cel
