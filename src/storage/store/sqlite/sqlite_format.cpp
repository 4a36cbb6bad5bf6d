// Checks the database format version.
#include <fstream>

#include "skiff/storage/store/format.hpp"
#include "sqlite/sqlite_base.hpp"

namespace skiff::store {

Error obsolete_format(const std::string& what) {
  return {Code::invalid, "failed to read " + what +
                             ": its pre-release format is no longer supported; export the objects "
                             "with the skiff build that wrote it and apply them to a new cluster"};
}

// Header layout: https://www.sqlite.org/fileformat.html, section 1.3.
Result<void> reject_obsolete_database(const std::string& path) {
  constexpr int kUserVersionAt = 60;
  constexpr int kApplicationIdAt = 68;
  char header[100];
  std::ifstream file(path, std::ios::binary);
  if (!file.read(header, sizeof header)) return {};
  const auto big_endian = [&](int at) {
    std::int64_t value = 0;
    for (int i = 0; i < 4; ++i) value = value << 8 | static_cast<unsigned char>(header[at + i]);
    return value;
  };
  const std::int64_t format = big_endian(kUserVersionAt);
  if (big_endian(kApplicationIdAt) != kApplicationId || format == 0 || format >= kFormat) return {};
  return obsolete_format(path);
}

}  // namespace skiff::store
