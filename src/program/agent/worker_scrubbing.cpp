// The scrubber's rows for the files of the node components.
#include <unistd.h>

#include "skiff/api/format_version.hpp"
#include "skiff/lib/base/file_integrity.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/paced_work.hpp"
#include "skiff/lib/base/strand.hpp"
#include "skiff/lib/linux/noatime_view.hpp"
#include "skiff/node/kubelet/checkpoints.hpp"
#include "skiff/program/agent/worker.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/daemon/scrubber.hpp"

namespace skiff::agent {
namespace {

constexpr const char* kCheckpointsRow = "checkpoints";
constexpr std::uint64_t kCheckpointBytesPerSecond = 2U << 20U, kBytesPerCheckpoint = 8U << 10U;
constexpr Duration kImageCheckInterval = 24h;

// Those of the kubelet and of CNI plugins, by their names in the data directory.
std::vector<kubelet::CheckpointFile> node_checkpoints(const std::string& kubelet_dir,
                                                      const std::string& cni_dir) {
  auto out = kubelet::checkpoint_files(kubelet_dir);
  for (kubelet::CheckpointFile& file : out) file.name.insert(0, "kubelet/");
  for (const std::string& name : files::list_or_empty(cni_dir)) {
    if (name.find('.') == std::string::npos) out.push_back({"cni/" + name});
  }
  return out;
}

bool is_damaged_checkpoint(const Result<std::string>& text) {
  if (!text) return files::is_lost(text.error()) && text.error().code != Code::not_found;
  return !files::matches_checksum(*text) || !api::parse_json(*text);
}

// Returns whether it is gone.
bool discard_checkpoint(const std::string& data_dir, const std::string& name,
                        std::string_view consequence) {
  const std::string path = data_dir + "/" + name;
  const std::string kept = daemon::keep_damaged_file(data_dir, path, "checkpoint");
  if (::unlink(path.c_str()) != 0) return false;
  daemon::report_repair(data_dir, kCheckpointsRow,
                        fmt::format("{} was damaged; {}{}", name, consequence, kept));
  return true;
}

}  // namespace

Result<void> Worker::check_checkpoint_formats(const std::string& data_dir) {
  for (const auto& file : node_checkpoints(data_dir + "/kubelet", data_dir + "/cni")) {
    SKIFF_CHECK(api::check_format_of_file(formats::kCheckpoint, data_dir + "/" + file.name));
  }
  return {};
}

void Worker::discard_damaged_checkpoints(const std::string& data_dir) {
  for (const auto& [name, is_synced] : node_checkpoints(data_dir + "/kubelet", data_dir + "/cni")) {
    const std::string path = data_dir + "/" + name;
    const Result<std::string> text = files::read(path);
    if (!is_damaged_checkpoint(text)) continue;
    if (!is_synced && text && (text->empty() || text->find('\0') != std::string::npos)) {
      log::warn("agent", "discarding an unfinished checkpoint", {{"path", path}});
      if (!text->empty()) daemon::keep_damaged_file(data_dir, path, "unfinished-checkpoint");
      ::unlink(path.c_str());
      continue;
    }
    discard_checkpoint(data_dir, name, "skiff goes by the API server and the running containers");
  }
}

Task<Result<void>> Worker::scrub_checkpoints() {
  std::vector<std::string> discarded;
  co_await run_paced(env_.executor, kCheckpointBytesPerSecond, [&](Pace& pace) {
    const sys::NoatimeView kubelet(node_.data_dir + "/kubelet"), cni(node_.data_dir + "/cni");
    for (const auto& [name, is_synced] : node_checkpoints(kubelet.path(), cni.path())) {
      if (!pace.spend(kBytesPerCheckpoint)) return;
      if (!is_damaged_checkpoint(files::read_uncached(node_.data_dir + "/" + name))) continue;
      const char* consequence = name.starts_with("cni/")
                                    ? "the CNI plugins will not be told when that pod ends"
                                    : "skiff rewrites what it still needs from memory";
      if (discard_checkpoint(node_.data_dir, name, consequence)) discarded.push_back(name);
    }
  });
  for (std::string_view name : discarded) {
    if (kubelet_ && next_token(name, '/') == "kubelet") kubelet_->rewrite_checkpoint(name);
  }
  co_return Result<void>();
}

void Worker::add_scrubbed_files(daemon::Scrubber& scrubber) {
  if (!images_) return;
  const Executor strand = env_.executor;
  scrubber.add({
      .name = kCheckpointsRow,
      .check = [=, this](auto) { return run_on(strand, [this] { return scrub_checkpoints(); }); },
      .is_slow = true,
  });
  runtime::ImageStore* const store = images_.get();
  const auto check = [store]() -> Task<Result<void>> {
    co_await store->check_files();
    co_return Result<void>();
  };
  const auto repair = [store]() -> Task<Result<std::string>> {
    SKIFF_CO_CHECK(co_await store->repair_files());
    co_return std::string();
  };
  scrubber.add({
      .name = "images",
      .check = [=](auto) { return run_on(strand, check); },
      .is_damaged = [store] { return store->is_damaged(); },
      .repair = [=] { return run_on(strand, repair); },
      .interval = kImageCheckInterval,
      .is_slow = true,
      .advice = "import or pull the image again, or remove it",
  });
}

}  // namespace skiff::agent
