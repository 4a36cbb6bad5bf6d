// Finds test data. Only source_path.cpp contains the checkout's path, so that ccache shares all
// other objects between checkouts.
#pragma once

#include <string>

namespace skiff::test {

// The absolute form of a path that is relative to the checkout.
std::string source_path(const std::string& relative);

}  // namespace skiff::test
