// The deprecated ComponentStatus API. All components run in this process and report healthy.
#pragma once

#include "request/context.hpp"

namespace skiff::apiserver {

Result<http::Response> component_statuses(Context& c, store::Revision revision, WallTime now);

}  // namespace skiff::apiserver
