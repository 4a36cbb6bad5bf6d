#include "snapshot_names.hpp"
#include "s3/sign.hpp"

#include <fmt/format.h>

#include <charconv>

namespace skiff::backup {
namespace {

constexpr std::string_view kPrefix = "skiff-";
constexpr std::size_t kStampLength = 16;  // 20261124T101500Z
constexpr std::size_t kClusterLength = 8;

Result<WallTime> stamp_time(const std::string& s) {
  return parse_time(s.substr(0, 4) + "-" + s.substr(4, 2) + "-" + s.substr(6, 5) + ":" +
                    s.substr(11, 2) + ":" + s.substr(13));
}

}  // namespace

std::string SnapshotName::to_string() const {
  std::string out = fmt::format("{}{}-r{}", kPrefix, s3::compact_time(time), revision);
  if (owner.empty()) return out + std::string(kSnapshotSuffix);
  return out + "-" + owner + std::string(kEncryptedSuffix);
}

std::optional<SnapshotName> SnapshotName::parse(std::string_view file) {
  const bool encrypted = file.ends_with(kEncryptedSuffix);
  if (!file.starts_with(kPrefix) || (!encrypted && !file.ends_with(kSnapshotSuffix))) return {};
  file.remove_prefix(kPrefix.size());
  file.remove_suffix(encrypted ? kEncryptedSuffix.size() : kSnapshotSuffix.size());
  SnapshotName out;
  if (file.size() <= kStampLength) return {};
  const auto time = stamp_time(std::string(file.substr(0, kStampLength)));
  if (!time) return {};
  out.time = *time;
  file.remove_prefix(kStampLength);
  if (!file.starts_with("-r")) return {};
  file.remove_prefix(2);
  const auto [end, error] = std::from_chars(file.data(), file.data() + file.size(), out.revision);
  if (error != std::errc()) return {};
  file.remove_prefix(static_cast<std::size_t>(end - file.data()));
  if (encrypted != (file.starts_with('-') && file.size() > 1)) return {};
  if (!encrypted && !file.empty()) return {};
  if (encrypted) out.owner = file.substr(1);
  return out;
}

std::string snapshot_owner(const std::string& node, const std::string& cluster_id) {
  return node + "-" + cluster_id.substr(0, kClusterLength);
}

}  // namespace skiff::backup
