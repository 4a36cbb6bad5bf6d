#include "upgrade.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>

#include "hardened.hpp"
#include "service_manager.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/version.hpp"
#include "skiff/storage/store/history_fork.hpp"

namespace skiff::install {
namespace {

namespace fs = std::filesystem;

constexpr const char* kInstallLockFile = "/run/skiff-install.lock";
// The marker is renamed between these two names, which needs no free space.
constexpr const char* kPendingMarker = "/pending";
constexpr const char* kConfirmedMarker = "/confirmed";
// Exists if a rollback must leave the binary alone.
constexpr const char* kSameProgramMarker = "/same-program";
constexpr const char* kStateFiles[] = {"/state.db", "/state.db-wal", "/state.db-mark"};
constexpr const char* kSettingsFiles[] = {kEnvironmentFile, kControlPlaneConfig,
                                          cmdutil::kHardenedKubeconfig, cmdutil::kInstalledConfig};

std::string saved_copy(const std::string& directory, const char* path) {
  return fs::path(directory) / fs::path(path).filename();
}

Result<void> copy_durably(const std::string& from, const std::string& to) {
  files::AtomicFile file(to);
  SKIFF_CHECK(file.open());
  std::error_code ec;
  fs::copy_file(from, file.temporary_path(), fs::copy_options::overwrite_existing, ec);
  if (ec) return errno_error(ec.value(), "failed to copy " + from + " to " + to);
  SKIFF_CHECK(file.sync());
  return file.commit();
}

// Unlike a rename, this leaves `from` for a repeated rollback. Unlike a copy, it needs no space.
Result<void> replace_with_link(const std::string& from, const std::string& to) {
  const std::string temporary = to + ".new";
  ::unlink(temporary.c_str());
  if (::link(from.c_str(), temporary.c_str()) != 0) {
    return errno_error(errno, "failed to link " + from + " to " + to);
  }
  SKIFF_CHECK(files::rename_durably(temporary, to));
  ::unlink(temporary.c_str());  // a rename between links to one file does nothing
  return {};
}

// Links instead of renames, so that both names exist after a power failure.
Result<void> keep_previous_binary(const std::string& program) {
  const std::string previous = previous_program(program);
  if (cmdutil::path_exists(previous))
    SKIFF_CHECK(replace_with_link(previous, older_program(program)));
  return replace_with_link(program, previous);
}

// An upgrade that has not replaced `program` must leave the binary for a manual rollback as it was.
void restore_or_remove_older_binary(const std::string& program) {
  const std::string older = older_program(program);
  if (!cmdutil::path_exists(older)) return;
  std::error_code ec;
  if (fs::equivalent(program, previous_program(program), ec)) {
    if (const Result<void> done = files::rename_durably(older, previous_program(program)); !done) {
      log::error("install", "failed to restore the previous binary", {{"error", done.error()}});
      return;
    }
  }
  ::unlink(older.c_str());
}

Result<void> restore_settings(const std::string& directory, const char* path) {
  const Result<std::string> saved = files::read(saved_copy(directory, path));
  if (!saved) return ignore_error(Code::not_found, saved);
  const Result<std::string> current = files::read(path);
  if (current && *current == *saved) return {};
  std::error_code ec;
  const fs::path target = fs::canonical(path, ec);
  return files::write_private(ec ? path : target.c_str(), *saved);
}

Result<void> unlink_durably(const std::string& path) {
  if (::unlink(path.c_str()) == 0) return files::sync_parent_directory(path);
  return errno == ENOENT ? Result<void>() : errno_error(errno, "failed to remove " + path);
}

void start_probation(const std::string& data_dir) {
  const std::string prepared = probation_directory(upgrade_directory(data_dir));
  if (!cmdutil::path_exists(prepared + kPendingMarker)) return;
  const Result<void> done = files::rename_durably(prepared, probation_directory(data_dir));
  // The installer does this too.
  if (done || is_on_probation(data_dir)) return;
  log::error("install", "failed to start the probation", {{"error", done.error()}});
}

void mark_confirmed(const std::string& directory) {
  if (!cmdutil::path_exists(directory + kPendingMarker)) return;
  const Result<void> done =
      files::rename_durably(directory + kPendingMarker, directory + kConfirmedMarker);
  if (!done) log::error("install", "failed to confirm the upgrade", {{"error", done.error()}});
}

}  // namespace

std::span<const char* const> settings_files() { return kSettingsFiles; }

InstallLock::~InstallLock() {
  if (file_) ::unlink(kInstallLockFile);
}

Result<void> InstallLock::acquire() {
  UniqueFd file(::open(kInstallLockFile, O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!file) return errno_error(errno, std::string("failed to open ") + kInstallLockFile);
  // The last holder may have removed the file since it was opened here.
  struct stat status {};
  if (::flock(file.get(), LOCK_EX | LOCK_NB) != 0 || ::fstat(file.get(), &status) != 0 ||
      status.st_nlink == 0) {
    return Error{Code::conflict, "another skiff install or uninstall is in progress"};
  }
  file_ = std::move(file);
  return {};
}

bool is_upgrade_pending(const std::string& data_dir) {
  return cmdutil::path_exists(upgrade_directory(data_dir) + kPendingMarker);
}

Upgrade::Upgrade(const std::string& data_dir, std::string program)
    : data_dir_(data_dir), directory_(upgrade_directory(data_dir)), program_(std::move(program)) {}

bool Upgrade::lock() {
  lock_.reset(::open(directory_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  return !lock_ || ::flock(lock_.get(), LOCK_EX | LOCK_NB) == 0;
}

Result<void> Upgrade::begin(Scope scope) {
  finish();
  SKIFF_CHECK(files::make_private_directory(directory_));
  if (!lock()) return Error{Code::conflict, "another upgrade is in progress"};
  // It is that of the replaced version, or was left by a manual rollback to 0.1.0.
  if (scope.program) SKIFF_CHECK(end_probation(data_dir_));
  for (const char* path : kSettingsFiles) {
    if (cmdutil::path_exists(path)) SKIFF_CHECK(copy_durably(path, saved_copy(directory_, path)));
  }
  for (const char* name : kStateFiles) {
    if (!scope.state || !cmdutil::path_exists(data_dir_ + name)) continue;
    SKIFF_CHECK(copy_durably(data_dir_ + name, directory_ + name));
  }
  SKIFF_CHECK(scope.program ? keep_previous_binary(program_)
                            : files::write_private(directory_ + kSameProgramMarker, ""));
  return files::write_private(directory_ + kPendingMarker, "");
}

// The hook in probation.cpp knows these names.
Result<void> Upgrade::prepare_probation() {
  const std::string probation = probation_directory(directory_);
  SKIFF_CHECK(files::make_private_directory(probation));
  for (const char* path : kSettingsFiles) {
    const std::string before = saved_copy(directory_, path), copy = saved_copy(probation, path);
    if (cmdutil::path_exists(before)) SKIFF_CHECK(copy_durably(before, copy));
    if (cmdutil::path_exists(path)) SKIFF_CHECK(copy_durably(path, copy + ".upgraded"));
  }
  SKIFF_CHECK(files::write_private(probation + "/version", daemon::kubernetes_version()));
  for (const char* name : {"/retry-1", "/retry-2", kPendingMarker})
    SKIFF_CHECK(files::write_private(probation + name, ""));
  return {};
}

Result<void> Upgrade::roll_back() {
  const bool restores_program = !cmdutil::path_exists(directory_ + kSameProgramMarker);
  if (restores_program) SKIFF_CHECK(end_probation(data_dir_));
  if (!pending()) {
    SKIFF_CHECK(files::rename_durably(directory_ + kConfirmedMarker, directory_ + kPendingMarker));
  }
  if (cmdutil::path_exists(directory_ + kStateFiles[0])) {
    // Clients may have seen what the new version wrote.
    const bool unchanged = std::ranges::all_of(kStateFiles, [this](const char* name) {
      return have_equal_contents(directory_ + name, data_dir_ + name);
    });
    const std::string marker = data_dir_ + kStateFiles[0] + store::kForkMarkerSuffix;
    if (!unchanged) SKIFF_CHECK(replace_with_link(directory_ + kPendingMarker, marker));
    for (const char* name : kStateFiles) {
      // The new version's write-ahead log must never be applied to the old database.
      const std::string path = data_dir_ + name;
      if (cmdutil::path_exists(directory_ + name)) {
        SKIFF_CHECK(replace_with_link(directory_ + name, path));
      } else {
        SKIFF_CHECK(unlink_durably(path));
      }
    }
  }
  if (restores_program) SKIFF_CHECK(replace_with_link(previous_program(program_), program_));
  if (!cmdutil::path_exists(saved_copy(directory_, kEnvironmentFile))) ::unlink(kEnvironmentFile);
  for (const char* path : kSettingsFiles) SKIFF_CHECK(restore_settings(directory_, path));
  finish();
  return {};
}

void Upgrade::accept() {
  mark_confirmed(directory_);  // the service may not have got that far
  if (!pending()) start_probation(data_dir_);
  finish();
}

void Upgrade::finish() {
  mark_confirmed(directory_);  // first, so that a pending upgrade always has all its files
  if (pending()) return;
  restore_or_remove_older_binary(program_);
  std::error_code ec;
  fs::remove_all(directory_, ec);
}

Result<void> discard_saved_state(const std::string& data_dir) {
  const std::string saved = upgrade_directory(data_dir) + kStateFiles[0];
  return cmdutil::path_exists(saved) ? unlink_durably(saved) : Result<void>();
}

void confirm_upgrade(const std::string& data_dir) {
  const std::string directory = upgrade_directory(data_dir);
  if (!is_upgrade_pending(data_dir)) return;
  mark_confirmed(directory);
  if (!is_upgrade_pending(data_dir)) start_probation(data_dir);
}

bool is_on_probation(const std::string& data_dir) {
  return cmdutil::path_exists(probation_directory(data_dir) + kPendingMarker);
}

Result<void> end_probation(const std::string& data_dir) {
  // First, so that a probation always has all its files.
  SKIFF_CHECK(unlink_durably(probation_directory(data_dir) + kPendingMarker));
  std::error_code ec;
  fs::remove_all(probation_directory(data_dir), ec);
  return {};
}

bool have_equal_contents(const std::string& one, const std::string& other) {
  const auto next_block = [](std::ifstream& file) {
    std::string block(64 * 1024, '\0');
    file.read(block.data(), static_cast<std::streamsize>(block.size()));
    block.resize(static_cast<std::size_t>(file.gcount()));
    return block;
  };
  std::ifstream a(one, std::ios::binary);
  std::ifstream b(other, std::ios::binary);
  while (a || b) {
    if (next_block(a) != next_block(b)) return false;
  }
  return !a.bad() && !b.bad();
}

}  // namespace skiff::install
