// SELinux labels for containers and volumes.
#include "skiff/lib/linux/selinux.hpp"

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <sstream>

#include "skiff/lib/base/files.hpp"

namespace skiff::sys {
namespace {

constexpr const char* kAttribute = "security.selinux";

// From a line NAME=VALUE or NAME = "VALUE".
std::string config_value(std::string_view text, std::string_view name, std::string fallback) {
  std::istringstream lines{std::string(text)};
  for (std::string line; std::getline(lines, line);) {
    std::erase_if(line, [](char c) { return c == '"' || c == ' ' || c == '\t'; });
    if (line.starts_with(std::string(name) + "=")) return line.substr(name.size() + 1);
  }
  return fallback;
}

struct LabelParts {
  explicit LabelParts(const std::string& label) {
    std::istringstream in(label);
    for (std::string* part : {&user, &role, &type}) std::getline(in, *part, ':');
    std::getline(in, level);
  }
  std::string text() const {
    return user + ":" + role + ":" + type + (level.empty() ? "" : ":" + level);
  }
  std::string user, role, type, level;
};

std::string level_of(std::string_view pod) {
  constexpr std::size_t kCategories = 1024;
  const std::size_t hash = std::hash<std::string_view>()(pod);
  const std::size_t one = hash % kCategories;
  const std::size_t other = (one + 1 + hash / kCategories % (kCategories - 1)) % kCategories;
  return fmt::format("s0:c{},c{}", std::min(one, other), std::max(one, other));
}

// Uses descriptors, because another container of the pod may replace a directory with a symbolic
// link. Returns an errno, or 0.
int relabel_recursive(const std::string& path, const std::string& label, int depth) {
  constexpr int kMaxDepth = 256;
  if (depth > kMaxDepth) return ELOOP;
  const int fd = ::open(path.c_str(), O_PATH | O_NOFOLLOW | O_CLOEXEC);
  if (fd < 0) return errno == ENOENT ? 0 : errno;
  const std::string fd_path = fmt::format("/proc/self/fd/{}", fd);
  char current[256] = "";
  ::getxattr(fd_path.c_str(), kAttribute, current, sizeof current - 1);
  int error = 0;
  struct stat found {};
  if (label != current && ::fstat(fd, &found) == 0 && S_ISDIR(found.st_mode)) {
    std::error_code ec;
    for (std::filesystem::directory_iterator at(fd_path, ec), end; at != end && error == 0;
         at.increment(ec)) {
      error = relabel_recursive(at->path(), label, depth + 1);
    }
    if (error == 0) error = ec.value();
  }
  // A directory is labeled after its entries, so that an interrupted run is resumed.
  if (label != current && error == 0 &&
      ::setxattr(fd_path.c_str(), kAttribute, label.c_str(), label.size() + 1, 0) != 0) {
    error = errno;
  }
  ::close(fd);
  return error;
}

}  // namespace

Result<SelinuxLabels> compose_labels(const SelinuxOptions& options, std::string_view defaults,
                                     std::string_view pod) {
  LabelParts process(config_value(defaults, "process", "system_u:system_r:container_t:s0"));
  LabelParts files(config_value(defaults, "file", "system_u:object_r:container_file_t:s0"));
  if (!process.level.empty()) process.level = files.level = level_of(pod);
  for (const auto& [part, value] : options) {
    // It ends up among mount options.
    const std::string_view punctuation = part == "level" ? "_.-:," : "_.-";
    const bool valid = std::ranges::all_of(value, [&](char c) {
      return std::isalnum(static_cast<unsigned char>(c)) != 0 ||
             punctuation.find(c) != punctuation.npos;
    });
    if (!valid) {
      return Error{Code::invalid, "seLinuxOptions." + part + " may have letters, digits and " +
                                      std::string(punctuation) + " only"};
    }
    if (value.empty()) continue;
    if (part == "user") process.user = files.user = value;
    if (part == "role") process.role = value;
    if (part == "type") process.type = value;
    if (part == "level") process.level = files.level = value;
  }
  return SelinuxLabels{
      process.text(), files.text(),
      config_value(defaults, "ro_file", "system_u:object_r:container_ro_file_t:s0")};
}

Result<SelinuxLabels> selinux_labels(const SelinuxOptions& options, std::string_view pod) {
  // Until a policy is loaded every process is just "kernel".
  const bool wanted =
      !options.empty() &&
      files::read_or_empty("/proc/filesystems").find("selinuxfs") != std::string::npos &&
      files::read_or_empty("/proc/self/attr/current").find(':') != std::string::npos;
  if (!wanted) return SelinuxLabels();
  const std::string policy =
      config_value(files::read_or_empty("/etc/selinux/config"), "SELINUXTYPE", "targeted");
  return compose_labels(
      options, files::read_or_empty("/etc/selinux/" + policy + "/contexts/lxc_contexts"), pod);
}

Result<void> relabel(const std::string& path, const std::string& label) {
  const int error = relabel_recursive(path, label, 0);
  if (error == 0 || error == EOPNOTSUPP || error == EROFS) return {};
  if (error != EINVAL)
    return errno_error(error, "failed to give " + path + " the SELinux label " + label);
  return invalid("the node's SELinux policy does not know the label " + label +
                 "; correct seLinuxOptions, or install the container SELinux policy");
}

std::string with_context(std::string options, const std::string& label) {
  if (label.empty()) return options;
  return options + (options.empty() ? "" : ",") + "context=\"" + label + '"';
}

}  // namespace skiff::sys
