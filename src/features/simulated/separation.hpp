// Keeps the simulated and the real nodes of one cluster from taking each other's pods.
//
// Each node gets the label skiff.io/simulated, "true" or "false", and the nodes of one kind get it
// as a NoSchedule taint too, so that ordinary pods go to the other kind. A cluster with only one
// kind of node has no taint.
#pragma once

#include "skiff/api/controller/controller.hpp"

namespace skiff::simulated {

enum class NodeKind : std::uint8_t { real, simulated };

// `preferred` is the kind that gets ordinary pods.
std::unique_ptr<controllers::Controller> make_node_separation(controllers::Context context,
                                                              NodeKind preferred);

}  // namespace skiff::simulated
