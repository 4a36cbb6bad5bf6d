#include "audit/log_backend.hpp"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <filesystem>
#include <optional>
#include <vector>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/created_files.hpp"
#include "skiff/lib/base/log.hpp"

namespace skiff::apiserver {
namespace {

namespace fs = std::filesystem;

constexpr std::size_t kMaxUnwritten = 64U << 20U;
constexpr std::size_t kMegabyte = 1U << 20U;
constexpr std::size_t kUnauthenticatedDivisor = 10;  // their share of a file and of the queue

}  // namespace

// Belongs to the writing thread once it is open, except for the atomic members.
struct AuditLogBackend::File {
  fs::path path;
  AuditSettings settings;
  const Clock* clock = nullptr;
  UniqueFd fd;
  std::uint64_t size = 0;
  bool failing = false;
  bool rotation_failing = false;
  std::uint64_t unauthenticated_size = 0;  // the part of `size`, as far as this process wrote it
  std::unique_ptr<File> overflow;          // opened on first use
  std::atomic<std::size_t> queued_authenticated = 0, queued_unauthenticated = 0;  // bytes

  std::atomic<std::size_t>& queued(AuditSource source) {
    return source == AuditSource::authenticated ? queued_authenticated : queued_unauthenticated;
  }
  std::uint64_t limit() const { return static_cast<std::uint64_t>(settings.max_size) * kMegabyte; }

  Result<void> open() {
    fd.reset(::open(path.c_str(), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600));
    if (!fd) return errno_error(errno, "--audit-log-path " + path.string());
    std::error_code ec;
    size = fs::file_size(path, ec);
    if (ec) size = 0;
    unauthenticated_size = 0;
    return {};
  }

  void write(std::string_view lines) {
    const std::uint64_t counted = size - unauthenticated_size;
    if (limit() != 0 && counted != 0 && counted + lines.size() > limit()) rotate();
    append(lines);
  }

  void write_unauthenticated(std::string_view lines) {
    const std::uint64_t share = limit() / kUnauthenticatedDivisor;
    const bool fits =
        unauthenticated_size + lines.size() <= share && size + lines.size() <= limit() + share;
    if (fits || limit() == 0) {
      unauthenticated_size += lines.size();
      return append(lines);
    }
    if (!overflow) open_overflow();
    overflow->write(lines);
  }

  void open_overflow() {
    overflow = std::make_unique<File>();
    overflow->path = path;
    overflow->path.replace_extension(".unauthenticated" + path.extension().string());
    overflow->settings = settings;
    overflow->settings.max_backups = 1;
    overflow->clock = clock;
    log::warn("apiserver", "too many unauthenticated requests; auditing them in a separate file",
              {{"path", overflow->path.string()}});
    overflow->reopen();
  }

  void reopen() {
    fd.reset();
    if (const auto opened = open(); !opened && !failing) {
      log::error("apiserver", "failed to open the audit log", {{"error", opened.error()}});
    }
  }

  void append(std::string_view lines) {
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
    reopen();
    if (ec && !rotation_failing) {
      log::error("apiserver", "failed to rotate the audit log, which keeps growing",
                 {{"path", path.string()}, {"error", ec.message()}});
    }
    rotation_failing = static_cast<bool>(ec);
    if (ec) return;
    if (const auto removed = apply_retention(rotated.filename()); !removed) {
      log::error("apiserver", "failed to apply the retention of audit logs",
                 {{"error", removed.error()}});
    }
  }

  // The directory may be shared, so backups are those in the list ".audit.log.backups".
  Result<void> apply_retention(std::string newest) const {
    const fs::path directory = path.parent_path();
    const std::string list = directory / ("." + path.filename().string() + ".backups");
    SKIFF_TRY(std::vector<std::string> backups, files::read_created(list));
    backups.push_back(std::move(newest));
    std::error_code ec;
    std::erase_if(backups, [&](const std::string& name) {
      return !rotation_time(name) || (!fs::exists(directory / name, ec) && !ec);
    });
    std::vector<std::string> kept;
    std::size_t left = backups.size();
    for (const std::string& name : backups) {
      const bool too_many = settings.max_backups > 0 && left-- > std::size_t(settings.max_backups);
      const bool too_old = settings.max_age > 0 && clock->wall() - *rotation_time(name) >
                                                       std::chrono::hours(24 * settings.max_age);
      if (!(too_many || too_old) || !fs::remove(directory / name, ec)) kept.push_back(name);
    }
    return files::write_created(list, kept);
  }

  // The inverse of the naming in rotate().
  std::optional<WallTime> rotation_time(std::string_view name) const {
    const std::string prefix = path.stem().string() + "-";
    const std::string extension = path.extension();
    if (!name.starts_with(prefix)) return std::nullopt;
    name.remove_prefix(prefix.size());
    if (!name.ends_with(extension)) return std::nullopt;
    std::string time(name.substr(0, name.size() - extension.size()));
    std::replace(std::ranges::find(time, 'T'), time.end(), '-', ':');
    const auto parsed = parse_time(time);
    return parsed ? std::optional(*parsed) : std::nullopt;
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
    : env_(env), file_(std::move(file)) {
  dropped_ =
      &env_.metrics->counter("apiserver_audit_error_total",
                             "Number of audit events that were dropped or failed to be written.");
}

AuditLogBackend::~AuditLogBackend() {
  *alive_ = false;
  flush();
  writer_.join();
}

void AuditLogBackend::write(std::string_view line, AuditSource source) {
  const std::size_t divisor = source == AuditSource::authenticated ? 1 : kUnauthenticatedDivisor;
  if (file_->queued(source) > kMaxUnwritten / divisor) {
    dropped_->add();
    return;
  }
  if (source != pending_source_) flush();
  pending_source_ = source;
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
  file_->queued(pending_source_) += pending_.size();
  writer_.post([file = file_, source = pending_source_, lines = std::move(pending_)] {
    source == AuditSource::authenticated ? file->write(lines) : file->write_unauthenticated(lines);
    file->queued(source) -= lines.size();
  });
  pending_.clear();
}

}  // namespace skiff::apiserver
