#include "skiff/lib/base/print.hpp"

#include <string>

namespace skiff {

void vprint_to(std::FILE* stream, fmt::string_view format, fmt::format_args arguments) {
  const std::string text = fmt::vformat(format, arguments);
  std::fwrite(text.data(), 1, text.size(), stream);
}

}  // namespace skiff
