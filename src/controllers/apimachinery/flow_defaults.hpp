// The default FlowSchemas and PriorityLevelConfigurations ("API Priority and Fairness", defaults),
// and how user changes to them are reconciled.
#pragma once

#include <vector>

#include "objects.hpp"

namespace skiff::controllers {

struct FlowDefault {
  Value document;
  bool mandatory = false;  // always as it is here; the others only until a user makes them his own
};

const std::vector<FlowDefault>& flow_defaults();

// What `present` (null: there is none) is to be replaced with; null: it may stay.
Value revised(const FlowDefault& wanted, const Value* present);

// The FlowSchema's status, which says whether its priority level exists.
Value flow_schema_status(const Value& schema, bool level_exists, WallTime now);

}  // namespace skiff::controllers
