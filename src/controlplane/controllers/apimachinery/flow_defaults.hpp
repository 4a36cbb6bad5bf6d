// The default FlowSchemas and PriorityLevelConfigurations ("API Priority and Fairness", defaults),
// and how user changes to them are reconciled.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "api_types.hpp"
#include "objects.hpp"
#include "skiff/api/editors/flowcontrol.hpp"

namespace skiff::controllers {

namespace flowcontrolv1 = api::flowcontrolv1;
using flowcontrolv1::FlowSchema;
using PriorityLevel = flowcontrolv1::PriorityLevelConfiguration;

template <class T>
struct FlowDefault {
  Document<T> object;
  bool mandatory = false;  // always reset; other defaults only until a user takes them over
};
template <class T>
using FlowDefaults = std::map<std::string, FlowDefault<T>>;  // by name

FlowDefaults<PriorityLevel> default_priority_levels();
FlowDefaults<FlowSchema> default_flow_schemas();

// Returns the replacement for `present` (unset if it is missing), or nullopt if no change is
// needed. Defined for the two kinds above.
template <class T>
std::optional<Document<T>> restore_default(const FlowDefault<T>& desired, T present);

// The FlowSchema's status, which says whether its priority level exists.
Document<flowcontrolv1::FlowSchemaStatus> flow_schema_status(FlowSchema schema, bool level_exists,
                                                             WallTime now);

}  // namespace skiff::controllers
