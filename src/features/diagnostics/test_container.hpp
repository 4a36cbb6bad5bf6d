// The container that `skiff check` starts.
#pragma once

#include "skiff/lib/base/result.hpp"

namespace skiff::diagnostics {

// Runs this program in a container of the built-in runtime, and removes every trace of it. Fails
// with method_not_allowed if this build cannot run in one. Blocks. The process must have no other
// thread, and stays in a mount namespace of its own.
Result<void> run_test_container();

}  // namespace skiff::diagnostics
