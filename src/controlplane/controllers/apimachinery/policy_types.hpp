// Type-checks a ValidatingAdmissionPolicy's expressions against the kinds that it matches
// ("Validating Admission Policy", type checking). Pure functions.
#pragma once

#include <functional>
#include <string>

#include "controller.hpp"
#include "objects.hpp"
#include "skiff/api/cel_types.hpp"
#include "skiff/api/editors/admissionregistration.hpp"

namespace skiff::controllers {

using api::admissionregistrationv1::TypeChecking;
using api::admissionregistrationv1::ValidatingAdmissionPolicy;

struct NamedType {
  std::string group;
  std::string version;
  std::string kind;
  api::cel::TypePtr type;
};
// Looks a type up by `kind`, or by `resource` if `kind` is empty. Its `type` is null if not found.
using FindType = std::function<NamedType(const std::string& group, const std::string& version,
                                         const std::string& resource, const std::string& kind)>;

// Returns status.typeChecking of the policy, which is empty if nothing is wrong.
Document<TypeChecking> check_types(ValidatingAdmissionPolicy policy, const FindType& find);

}  // namespace skiff::controllers
