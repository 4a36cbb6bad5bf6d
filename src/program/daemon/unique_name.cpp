#include "skiff/program/daemon/unique_name.hpp"

#include <unistd.h>

#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/data_dir.hpp"

namespace skiff::daemon {
namespace {

std::string name_request_path(const std::string& data_dir) { return data_dir + "/generalized"; }

}  // namespace

Result<void> request_unique_name(const std::string& data_dir) {
  return files::write_private(name_request_path(data_dir), "");
}

std::string with_requested_suffix(const std::string& data_dir, const std::string& name) {
  if (!cmdutil::path_exists(name_request_path(data_dir))) return name;
  // Two of 10,000 machines get the same suffix in one of 5,000 fleets.
  constexpr std::size_t kSuffixLength = 8, kMaxPrefix = 63 - 1 - kSuffixLength;
  const std::string prefix = name.substr(0, kMaxPrefix);
  return fmt::format("{}-{}", trim(prefix, "-."), SystemRandom().name_suffix(kSuffixLength));
}

Result<void> keep_unique_name(const std::string& data_dir, const std::string& node_name) {
  const std::string request = name_request_path(data_dir);
  if (!cmdutil::path_exists(request)) return {};
  if (NodeRecord::read(data_dir).node_name.empty())
    SKIFF_CHECK(NodeRecord{node_name, ""}.write(data_dir));
  ::unlink(request.c_str());  // the record takes precedence anyway
  return {};
}

}  // namespace skiff::daemon
