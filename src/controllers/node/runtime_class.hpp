// RuntimeClasses that exist because nodes have their runtimes.
#pragma once

#include "controller.hpp"

namespace skiff::controllers {

std::unique_ptr<Controller> make_runtime_class(Context context, const Options& options);

}  // namespace skiff::controllers
