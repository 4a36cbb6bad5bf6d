#include "apimachinery/policy_types.hpp"

#include <algorithm>

#include "skiff/api/schema.hpp"
#include "skiff/lib/base/architecture.hpp"
#include "skiff/lib/base/budget.hpp"

namespace skiff::controllers {
namespace {

using api::cel::object_type;
using api::cel::Type;
using api::cel::TypePtr;
using api::cel::Variables;

constexpr std::size_t kMaxTypes = 10;
// Warnings are advice, so a huge policy is checked only in part.
constexpr std::size_t kMaxTypeLookups = 2000;
constexpr std::size_t kMaxCheckedBytes = 256 * 1024;  // of expressions, times their types

std::vector<std::string> sorted(ListView<std::string> list) {
  std::vector<std::string> out = api::to_vector(list);
  std::sort(out.begin(), out.end());
  return out;
}

bool has_wildcard(const std::vector<std::string>& names) {
  return std::any_of(names.begin(), names.end(),
                     [](const std::string& n) { return n.find('*') != std::string::npos; });
}

// Only explicitly named resources are checked, not wildcards.
std::vector<NamedType> types_of(ValidatingAdmissionPolicy policy, const FindType& find) {
  std::vector<NamedType> out;
  Budget lookups(kMaxTypeLookups);
  for (const auto rule : policy.spec().match_constraints().resource_rules()) {
    const auto groups = sorted(rule.api_groups());
    const auto versions = sorted(rule.api_versions());
    const auto resources = sorted(rule.resources());
    if (has_wildcard(groups) || has_wildcard(versions)) continue;
    if (!lookups.spend(
            clamp_product(clamp_product(groups.size(), versions.size()), resources.size() + 1)))
      break;
    for (const std::string& group : groups) {
      for (const std::string& version : versions) {
        for (const std::string& resource : resources) {
          if (resource.find_first_of("*/") != std::string::npos || out.size() == kMaxTypes) {
            continue;
          }
          NamedType found = find(group, version, resource, "");
          const bool known = std::any_of(out.begin(), out.end(), [&](const NamedType& t) {
            return t.group == found.group && t.version == found.version && t.kind == found.kind;
          });
          if (found.type && !known) out.push_back(std::move(found));
        }
      }
    }
  }
  std::sort(out.begin(), out.end(), [](const NamedType& a, const NamedType& b) {
    return std::tie(a.group, a.version, a.kind) < std::tie(b.group, b.version, b.kind);
  });
  return out;
}

// Returns the CEL variables of a policy that matches `type`.
Variables variables_for(ValidatingAdmissionPolicy policy, const TypePtr& type, const FindType& find,
                        Budget& bytes) {
  Variables out = api::cel::admission_variables();
  for (const char* name : {"object", "oldObject"}) out[name] = type;
  const auto param_kind = policy.spec().param_kind();
  if (param_kind.is_set()) {
    const auto version = api::GroupVersion::parse(param_kind.api_version());
    TypePtr params;
    if (version) {
      params = find(version->group, version->version, "", param_kind.kind()).type;
    }
    out.emplace("params", params ? params : plain_type(Type::Kind::dyn));
  }
  // Each variable may refer to the earlier ones.
  out.emplace("variables", object_type("kubernetes.variables", {}));
  std::map<std::string, TypePtr, std::less<>> fields;
  for (const auto variable : policy.spec().variables()) {
    const auto& text = variable.expression();
    if (!bytes.spend(text.size() + fields.size() / 8)) break;  // the fields are copied each time
    const auto checked = api::cel::check(text, out);
    fields.insert_or_assign(variable.name(), checked ? api::cel::type_of_variable(checked->type)
                                                     : plain_type(Type::Kind::dyn));
    out.insert_or_assign("variables", object_type("kubernetes.variables", fields));
  }
  return out;
}

}  // namespace

Document<TypeChecking> check_types(ValidatingAdmissionPolicy policy, const FindType& find) {
  std::vector<std::pair<std::string, Variables>> subjects;
  Budget bytes(kMaxCheckedBytes);
  for (const NamedType& t : types_of(policy, find)) {
    const std::string version = api::GroupVersion{t.group, t.version}.to_string();
    subjects.emplace_back((t.group.empty() ? "/" : "") + version + ", Kind=" + t.kind,
                          variables_for(policy, t.type, find, bytes));
  }
  Document<TypeChecking> out;
  std::size_t index = 0;
  for (const auto validation : policy.spec().validations()) {
    const std::string path = fmt::format("spec.validations[{}].", index++);
    const auto check = [&](const char* field, std::string_view text) {
      std::string warning;
      for (const auto& [subject, variables] : subjects) {
        if (text.empty() || !bytes.spend(text.size())) break;
        const auto checked = api::cel::check(text, variables);
        if (checked) continue;
        if (!warning.empty()) warning += "\n";
        warning += subject + ": " + checked.error().message + "\n";
      }
      if (warning.empty()) return;
      out.edit().expression_warnings().add().set_field_ref(path + field).set_warning(warning);
    };
    check("expression", validation.expression());
    check("messageExpression", validation.message_expression());
  }
  return out;
}

}  // namespace skiff::controllers
