// Namespace pins, and parsers for mountinfo and uid_map.
#include <fcntl.h>
#include <linux/magic.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/text.hpp"
#include "skiff/lib/linux/system.hpp"
#include "skiff/lib/linux/users.hpp"

namespace skiff::sys {
namespace {

// mountinfo writes space, tab, newline and backslash as \ooo.
std::string unescape(std::string_view text) {
  std::string out;
  out.reserve(text.size());
  for (std::size_t i = 0; i < text.size(); ++i) {
    const std::string_view digits = text.substr(i + 1, 3);
    const bool escaped = text[i] == '\\' && digits.size() == 3 &&
                         digits.find_first_not_of("01234567") == std::string_view::npos;
    out.push_back(escaped ? static_cast<char>(std::stoi(std::string(digits), nullptr, 8))
                          : text[i]);
    if (escaped) i += 3;
  }
  return out;
}

}  // namespace

Result<void> pin_namespace(const std::string& source, const std::string& path) {
  int fd = ::open(path.c_str(), O_RDONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0444);
  if (fd < 0) return errno_error(errno, "failed to create the namespace file " + path);
  ::close(fd);
  if (int r = real_system().mount(source.c_str(), path.c_str(), nullptr, MS_BIND, nullptr); r < 0) {
    ::unlink(path.c_str());
    return errno_error(-r, "failed to pin the namespace at " + path);
  }
  return {};
}

Result<void> unpin_namespace(const std::string& path) {
  int r = real_system().unmount(path.c_str(), MNT_DETACH | UMOUNT_NOFOLLOW);
  if (r < 0 && r != -EINVAL && r != -ENOENT) {
    return errno_error(-r, "failed to unmount the namespace file " + path);
  }
  if (::unlink(path.c_str()) != 0 && errno != ENOENT) {
    return errno_error(errno, "failed to remove the namespace file " + path);
  }
  return {};
}

std::vector<MountEntry> parse_mountinfo(std::string_view text) {
  std::vector<MountEntry> entries;
  for (std::string_view line : split_nonempty(text, "\n")) {
    // ID PARENT MAJOR:MINOR ROOT POINT OPTIONS [TAG...] - TYPE SOURCE SUPER_OPTIONS
    auto fields = split_nonempty(line, " ");
    std::size_t dash = 6;
    while (dash < fields.size() && fields[dash] != "-") ++dash;
    if (fields.size() < 7 || dash + 1 >= fields.size()) continue;
    MountEntry entry;
    entry.id = parse_integer<int>(fields[0]).value_or(0);
    entry.parent = parse_integer<int>(fields[1]).value_or(0);
    entry.root = unescape(fields[3]);
    entry.mount_point = unescape(fields[4]);
    for (std::size_t i = 6; i < dash; ++i) {
      entry.shared |= fields[i].starts_with("shared:");
      entry.slave |= fields[i].starts_with("master:");
    }
    entry.type = std::string(fields[dash + 1]);
    if (dash + 2 < fields.size()) entry.source = unescape(fields[dash + 2]);
    if (dash + 3 < fields.size()) entry.super_options = std::string(fields[dash + 3]);
    entries.push_back(std::move(entry));
  }
  return entries;
}

UserRange user_range() {
  std::string text;
  if (real_system().read_file("/proc/self/uid_map", text) < 0) return {};  // no such namespaces
  constexpr std::uint64_t kAllUids = 4294967295;
  UserRange range{false, 0};
  for (std::string_view line : split_nonempty(text, "\n")) {
    const auto fields = split_nonempty(line, " ");  // FIRST-INSIDE FIRST-OUTSIDE COUNT
    if (fields.size() == 3) range.count += parse_integer<std::uint64_t>(fields[2]).value_or(0);
  }
  range.maps_all_uids = range.count == kAllUids;
  return range;
}

bool is_namespace(const std::string& path) noexcept {
  struct statfs fs {};
  return ::statfs(path.c_str(), &fs) == 0 && fs.f_type == NSFS_MAGIC;
}

}  // namespace skiff::sys
