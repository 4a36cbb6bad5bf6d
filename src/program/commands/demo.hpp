// `skiff demo`: the self-contained program in the image skiff/demo.
#pragma once

#include <string>
#include <vector>

namespace skiff::commands {

// Without arguments an HTTP server on port 8080; `get URL` fetches a URL, and `dns NAME`
// resolves a name.
int demo_main(std::vector<std::string> args);

}  // namespace skiff::commands
