#include "volume_retention.hpp"

#include <map>
#include <optional>

#include "skiff/lib/base/text.hpp"

namespace skiff::backup {
namespace {

constexpr std::string_view kImagesVolume = "(images)";  // no volume has this name

struct VolumeMark {
  bool has = false;
  std::string_view volume, snapshot;

  std::string to_string() const {
    return fmt::format("{} {} {}", has ? "has" : "lacks", volume, snapshot);
  }
  static std::optional<VolumeMark> parse(std::string_view line) {
    const std::string_view verb = next_token(line, ' ');
    if (verb != "has" && verb != "lacks") return std::nullopt;
    const std::string_view volume = next_token(line, ' ');
    return VolumeMark{verb == "has", volume, line};
  }
};

}  // namespace

std::vector<std::string> volume_marks(const std::string& snapshot,
                                      const SnapshotContents& contents) {
  std::vector<std::string> out;
  const auto mark = [&](bool has, std::string_view volume) {
    out.push_back(VolumeMark{has, volume, snapshot}.to_string());
  };
  for (const VolumeEntry& volume : contents.volumes) mark(true, volume.name);
  for (const VolumeEntry& volume : contents.failed) mark(false, volume.name);
  // A volume is on another node also once this one has a new name.
  for (const VolumeEntry& volume : contents.omitted) mark(false, volume.name);
  if (!contents.images.empty()) mark(true, kImagesVolume);
  if (!contents.images_failure.empty()) mark(false, kImagesVolume);
  return out;
}

void keep_volume_marks(const std::vector<std::string>& list, std::vector<std::string>& snapshots) {
  const std::set<std::string, std::less<>> names(snapshots.begin(), snapshots.end());
  for (const std::string& line : list) {
    const auto mark = VolumeMark::parse(line);
    if (mark && names.contains(mark->snapshot) && !names.contains(line)) snapshots.push_back(line);
  }
}

std::set<std::string> last_volume_copies(const std::vector<std::string>& list,
                                         const std::string& newest, std::size_t copies,
                                         const std::function<bool(const std::string&)>& is_intact) {
  std::set<std::string_view> wanted;
  std::map<std::string_view, std::set<std::string_view, std::greater<>>> snapshots_with;
  for (const std::string& line : list) {
    const auto mark = VolumeMark::parse(line);
    if (mark && mark->snapshot == newest) wanted.insert(mark->volume);
    if (mark && mark->has) snapshots_with[mark->volume].insert(mark->snapshot);
  }
  std::set<std::string> out;
  for (const std::string_view volume : wanted) {
    std::size_t count = 0;
    for (const std::string_view snapshot : snapshots_with[volume]) {
      if (count == copies) break;
      if (is_intact(*out.emplace(snapshot).first)) ++count;
    }
  }
  return out;
}

}  // namespace skiff::backup
