// `skiff version`.
#pragma once

#include <string>
#include <vector>

namespace skiff::commands {

int version_main(std::vector<std::string> args);

// The packages that the binary was built with. packaging/libraries.py generates the definition.
const char* linked_libraries_json();

}  // namespace skiff::commands
