// `skiff demo`: the self-contained program in the image skiff/demo.
#pragma once

#include <string>
#include <vector>

namespace skiff::commands {

// Without arguments an HTTP server on port 8080; `get URL`, `dns NAME` and `burn` are small tools
// beside it.
int demo_main(std::vector<std::string> args);

}  // namespace skiff::commands
