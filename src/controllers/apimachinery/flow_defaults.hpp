// The default FlowSchemas and PriorityLevelConfigurations ("API Priority and Fairness", defaults),
// and how user changes to them are reconciled.
#pragma once

#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

struct FlowDefault {
  Value document;
  bool mandatory = false;  // always reset; other defaults only until a user takes them over
};

const std::vector<FlowDefault>& flow_defaults();

// Returns the replacement for `present` (null if missing), or null if no change is needed.
Value revised(const FlowDefault& desired, const Value* present);

// The FlowSchema's status, which says whether its priority level exists.
Value flow_schema_status(const Value& schema, bool level_exists, WallTime now);

}  // namespace skiff::controllers
