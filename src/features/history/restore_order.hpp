// The order of an undo's writes. Each has passed a dry run against the current state, so what can
// change the verdict of admission is written as late as possible.
#pragma once

#include "commands.hpp"
#include "restore.hpp"

namespace skiff::history {

// Objects that an admission policy reads.
struct AdmissionParameter {
  std::string api_version;
  std::string kind;
  std::string name;   // "": all that have `labels`
  api::Value labels;  // may be null
};
// Leaves out those of the policies that the user may not read.
Task<Result<std::vector<AdmissionParameter>>> read_admission_parameters(Session* session);

// Reorders the result of plan_restore(). Quotas and LimitRanges come just before the controllers of
// pods, but a quota comes after all that it counts. Parameters, admission configurations and
// changes of permissions follow. Removals stay last.
void order_for_admission(std::vector<RestoreStep>& steps,
                         std::span<const AdmissionParameter> parameters);

}  // namespace skiff::history
