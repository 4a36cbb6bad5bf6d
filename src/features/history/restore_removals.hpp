// What the garbage collector would delete together with the objects that an undo deletes.
#pragma once

#include "restore.hpp"

namespace skiff::history {

// Sets the `dependents` of each removal in `steps`. An object that is in `earlier`, and was given
// an owner that is now removed, must stay: adds or changes a step that takes that owner from it.
void plan_dependents(std::vector<RestoreStep>& steps, const std::vector<ResourceObject>& earlier,
                     const std::vector<ResourceObject>& live);

}  // namespace skiff::history
