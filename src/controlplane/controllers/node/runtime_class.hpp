// Creates RuntimeClasses for runtimes installed on nodes.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_runtime_class(Context context, const Options& options);

}  // namespace skiff::controllers
