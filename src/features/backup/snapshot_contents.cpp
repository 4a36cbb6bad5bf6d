#include "snapshot_contents.hpp"

#include "skiff/lib/base/print.hpp"

namespace skiff::backup {

std::string SnapshotContents::summary() const {
  const auto count_text = [](std::size_t count, const char* noun) {
    return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
  };
  return fmt::format("{}{} and {} of node {}",
                     omitted.empty() ? "" : fmt::format("{} of ", volumes.size()),
                     count_text(volumes.size() + omitted.size(), "volume"),
                     count_text(images.size(), "imported image"), node);
}

std::vector<std::string> SnapshotContents::problems() const {
  const auto describe = [](const VolumeEntry& volume) {
    return volume.claim.empty() ? volume.name : fmt::format("{} ({})", volume.name, volume.claim);
  };
  std::vector<std::string> out;
  for (const VolumeEntry& volume : omitted)
    out.push_back(
        fmt::format("the snapshot lacks volume {}: {}", describe(volume), volume.problem));
  for (const VolumeEntry& volume : volumes) {
    if (volume.problem.empty()) continue;
    out.push_back(fmt::format("the snapshot's copy of volume {} may be inconsistent: {}",
                              describe(volume), volume.problem));
  }
  return out;
}

void SnapshotContents::print() const {
  print_out("it has {}\n", summary());
  for (const std::string& problem : problems()) print_err("warning: {}\n", problem);
}

}  // namespace skiff::backup
