// The path of the checkout.
#include "support/source_path.hpp"

namespace skiff::test {

std::string source_path(const std::string& relative) { return SKIFF_SOURCE_DIR "/" + relative; }

}  // namespace skiff::test
