#include "snapshot_contents.hpp"

#include "skiff/lib/base/print.hpp"

namespace skiff::backup {
namespace {

std::vector<std::string> lacking_lines(const std::vector<VolumeEntry>& volumes) {
  std::vector<std::string> out;
  for (const VolumeEntry& volume : volumes)
    out.push_back(fmt::format("the snapshot lacks volume {}: {}", volume.label(), volume.problem));
  return out;
}

}  // namespace

std::string VolumeEntry::label() const {
  return claim.empty() ? name : fmt::format("{} ({})", name, claim);
}

std::string SnapshotContents::summary() const {
  const auto count_text = [](std::size_t count, const char* noun) {
    return fmt::format("{} {}{}", count, noun, count == 1 ? "" : "s");
  };
  const std::size_t lacking = omitted.size() + failed.size();
  return fmt::format("{}{} and {} of node {}",
                     lacking == 0 ? "" : fmt::format("{} of ", volumes.size()),
                     count_text(volumes.size() + lacking, "volume"),
                     count_text(images.size(), "imported image"), node);
}

std::vector<std::string> SnapshotContents::notes() const {
  std::vector<std::string> out = lacking_lines(omitted);
  for (const VolumeEntry& volume : volumes) {
    if (volume.problem.empty()) continue;
    out.push_back(fmt::format("the snapshot's copy of volume {} may be inconsistent: {}",
                              volume.label(), volume.problem));
  }
  return out;
}

std::vector<std::string> SnapshotContents::failures() const {
  std::vector<std::string> out = lacking_lines(failed);
  if (!images_failure.empty())
    out.push_back("the snapshot lacks the imported images: " + images_failure);
  return out;
}

std::vector<std::string> SnapshotContents::problems() const {
  std::vector<std::string> out = failures();
  for (std::string& note : notes()) out.push_back(std::move(note));
  return out;
}

void SnapshotContents::print() const {
  print_out("it has {}\n", summary());
  for (const std::string& problem : problems()) print_err("warning: {}\n", problem);
}

}  // namespace skiff::backup
