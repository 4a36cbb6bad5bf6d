// The entry point of `skiff open`.
#pragma once

#include <string>
#include <vector>

namespace skiff::dashboard {

int open_main(std::vector<std::string> args);

}  // namespace skiff::dashboard
