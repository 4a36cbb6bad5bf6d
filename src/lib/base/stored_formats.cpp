#include "skiff/lib/base/stored_formats.hpp"

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/text.hpp"

namespace skiff::formats {
namespace {

std::string version_file_of(const std::string& directory) { return directory + "/" + kVersionFile; }

std::optional<std::int64_t> version_of_directory(const std::string& directory) {
  const std::string text = files::read_or_empty(version_file_of(directory));
  return parse_integer<std::int64_t>(trim(text));
}

}  // namespace

Result<void> StoredFormat::check(std::int64_t found, std::string_view path) const {
  if (found <= version) return {};
  return make_error(Code::method_not_allowed, kNewerFormat,
                    fmt::format("{} was written by a newer skiff (format {}; this one reads up to "
                                "{}); use that version",
                                path, found, version));
}

std::string StoredFormat::with_version(std::string json) const {
  SKIFF_ENSURE(json.size() > 2 && json.front() == '{', "expected a JSON object with members");
  json.insert(1, fmt::format(R"("{}":{},)", kVersionMember, version));
  return json;
}

Result<void> StoredFormat::check_directory(const std::string& directory) const {
  return check(version_of_directory(directory).value_or(1), directory);
}

void StoredFormat::mark_directory(const std::string& directory) const {
  if (version_of_directory(directory) >= version) return;
  files::AtomicFile file(version_file_of(directory));
  if (file.open() && file.write(fmt::format("{}\n", version))) (void)file.commit();
}

}  // namespace skiff::formats
