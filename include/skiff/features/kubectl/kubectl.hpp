// `skiff kubectl`: a compatible subset of kubectl's common commands.
#pragma once

#include <string>
#include <vector>

namespace skiff::kubectl {

// Runs one command; returns the exit code. Output and errors as kubectl prints them.
int kubectl_main(std::vector<std::string> args);

}  // namespace skiff::kubectl
