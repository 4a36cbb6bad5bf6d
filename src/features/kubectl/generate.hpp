// Generates objects from command-line flags, as `kubectl create TYPE NAME --flags` does.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/view.hpp"
#include "skiff/features/kubectl/session.hpp"

namespace skiff::kubectl {

// `arguments` are the arguments of `create`: a type and usually a name. Includes the empty fields
// that upstream prints. Reads files named by flags. Fails with bad_request in kubectl's wording.
Result<api::Value> generate(const std::vector<std::string>& arguments, Session& session);

// "NodePort" for the subtype "nodeport" of `create service`; "" for an unknown one.
std::string service_type(std::string_view subtype);
// The labels by which a workload or a Service selects its pods; they point into `object`.
api::MapView<std::string> selector_labels(const api::Value& object);

}  // namespace skiff::kubectl
