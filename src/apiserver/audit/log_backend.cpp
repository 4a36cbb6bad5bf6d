#include "audit/log_backend.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <vector>

#include "skiff/base/atomic_file.hpp"
#include "skiff/base/log.hpp"

namespace skiff::apiserver {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxUnwritten = 64U << 20U;
constexpr std::size_t kMegabyte = 1U << 20U;

}  // namespace

// Belongs to the writing thread once it is open.
struct AuditLogBackend::File {
  fs::path path;
  AuditSettings settings;
  const Clock* clock = nullptr;
  UniqueFd fd;
  std::size_t size = 0;
  bool failing = false;

  Result<void> open() {
    fd.reset(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
    if (!fd) return errno_error(errno, "--audit-log-path " + path.string());
    std::error_code ec;
    size = fs::file_size(path, ec);
    if (ec) size = 0;
    return {};
  }

  void write(std::string_view lines) {
    const auto limit = static_cast<std::size_t>(settings.max_size) * kMegabyte;
    if (limit != 0 && size != 0 && size + lines.size() > limit) rotate();
    // If the disk is full, events are dropped and requests continue.
    const Result<void> written = files::write_all(fd.get(), lines, "the audit log");
    if (!written && !failing) {
      log::error("apiserver", "dropping audit events", {{"error", written.error()}});
    }
    failing = !written;
    size += lines.size();
  }

  // "audit.log" becomes "audit-2026-12-17T11-55-53.123456Z.log".
  void rotate() {
    std::string time = format_micro_time(clock->wall());
    std::replace(time.begin(), time.end(), ':', '-');
    fs::path rotated = path;
    rotated.replace_filename(path.stem().string() + "-" + time + path.extension().string());
    std::error_code ec;
    fs::rename(path, rotated, ec);
    fd.reset();
    if (const auto opened = open(); !opened) {
      log::error("apiserver", "failed to open the audit log", {{"error", opened.error()}});
    }
    remove_old();
  }

  void remove_old() const {
    const std::string begin = path.stem().string() + "-";
    std::vector<fs::path> kept;
    std::error_code ec;
    for (const auto& entry : fs::directory_iterator(path.parent_path(), ec)) {
      const std::string name = entry.path().filename();
      if (name.starts_with(begin) && entry.path().extension() == path.extension()) {
        kept.push_back(entry.path());
      }
    }
    std::sort(kept.rbegin(), kept.rend());  // the newest first: names are times
    for (std::size_t i = 0; i < kept.size(); ++i) {
      const bool many = settings.max_backups > 0 && i >= std::size_t(settings.max_backups);
      if (many || too_old(kept[i].stem().string().substr(begin.size()))) fs::remove(kept[i], ec);
    }
  }

  bool too_old(std::string time) const {
    if (settings.max_age <= 0) return false;
    const std::size_t clock_part = time.find('T');
    if (clock_part == std::string::npos) return false;
    std::replace(time.begin() + static_cast<std::ptrdiff_t>(clock_part), time.end(), '-', ':');
    const auto then = parse_time(time);
    return then && clock->wall() - *then > std::chrono::hours(24 * settings.max_age);
  }
};

Result<std::unique_ptr<AuditLogBackend>> AuditLogBackend::open(Env env,
                                                               const AuditSettings& settings) {
  auto file = std::make_shared<File>();
  file->settings = settings;
  file->clock = env.clock;
  if (settings.log_path == "-") {
    file->fd.reset(::fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0));
    if (!file->fd) return errno_error(errno, "--audit-log-path -");
    file->settings.max_size = 0;
  } else {
    file->path = fs::absolute(settings.log_path);
    std::error_code ec;
    fs::create_directories(file->path.parent_path(), ec);
    SKIFF_CHECK(file->open());
  }
  return std::unique_ptr<AuditLogBackend>(new AuditLogBackend(env, std::move(file)));
}

AuditLogBackend::AuditLogBackend(Env env, std::shared_ptr<File> file)
    : env_(env), file_(std::move(file)), unwritten_(std::make_shared<std::atomic<std::size_t>>(0)) {
  if (env_.metrics) {
    lost_ =
        &env_.metrics->counter("apiserver_audit_error_total",
                               "Number of audit events that were dropped or failed to be written.");
  }
}

AuditLogBackend::~AuditLogBackend() {
  *alive_ = false;
  flush();
  writer_.join();
}

void AuditLogBackend::write(std::string_view line) {
  if (*unwritten_ > kMaxUnwritten) {
    if (lost_) lost_->add();
    return;
  }
  const bool first = pending_.empty();
  pending_ += line;
  pending_ += '\n';
  if (!first) return;
  asio::post(env_.executor, [this, alive = alive_] {
    if (*alive) flush();
  });
}

void AuditLogBackend::flush() {
  if (pending_.empty()) return;
  *unwritten_ += pending_.size();
  writer_.post([file = file_, unwritten = unwritten_, lines = std::move(pending_)] {
    file->write(lines);
    *unwritten -= lines.size();
  });
  pending_.clear();
}

}  // namespace skiff::apiserver
