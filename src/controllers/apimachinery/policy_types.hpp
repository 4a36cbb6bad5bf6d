// Type-checks a ValidatingAdmissionPolicy's expressions against the kinds that it matches
// ("Validating Admission Policy", type checking). Pure functions.
#pragma once

#include <functional>
#include <string>

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/cel_types.hpp"

namespace skiff::controllers {

struct NamedType {
  std::string group;
  std::string version;
  std::string kind;
  api::cel::TypePtr type;
};
// The kind of a resource, or (with `kind`) of that name; a null type when there is none.
using FindType = std::function<NamedType(const std::string& group, const std::string& version,
                                         const std::string& resource, const std::string& kind)>;

// status.typeChecking.expressionWarnings of the policy; an empty array: nothing is wrong.
Value expression_warnings(const Value& policy, const FindType& find);

std::unique_ptr<Controller> make_policy_status(Context context, const Options& options);

}  // namespace skiff::controllers
