#include "skiff/program/daemon/data_dir.hpp"

#include <fcntl.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include <filesystem>

#include "skiff/api/record.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/lib/base/files.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/program/cmdutil/paths.hpp"
#include "skiff/program/daemon/kept_files.hpp"
#include "skiff/program/daemon/protected_files.hpp"

namespace skiff::daemon {
namespace {

namespace fs = std::filesystem;

constexpr std::uint64_t kReserveFiles = 16;
constexpr std::uint64_t kReserveFileBytes = 256 << 10;

std::string node_record_path(const std::string& data_dir) { return data_dir + "/node.json"; }

// For a file or a directory.
bool is_missing_or_empty(const std::string& path) {
  std::error_code ec;
  return !cmdutil::path_exists(path) || fs::is_empty(path, ec);
}

// Whether this process can allocate `multiple` times the size of the reserve.
bool has_capacity(const std::string& data_dir, std::uint64_t multiple) {
  struct statvfs disk {};
  if (::statvfs(data_dir.c_str(), &disk) != 0) return true;
  const std::uint64_t blocks = ::geteuid() == 0 ? disk.f_bfree : disk.f_bavail;
  // Some file systems report no totals.
  const bool bytes =
      disk.f_blocks == 0 || blocks * disk.f_frsize >= multiple * kReserveFiles * kReserveFileBytes;
  return bytes && (disk.f_files == 0 || disk.f_ffree >= multiple * kReserveFiles);
}

// Returns false if there is no room yet.
bool create_reserve(const std::string& data_dir) {
  const std::string directory = data_dir + "/reserve";
  const auto path = [&](std::uint64_t i) { return fmt::format("{}/{}", directory, i); };
  if (!is_missing_or_empty(path(kReserveFiles - 1))) return true;
  if (!has_capacity(data_dir, 3)) return false;
  std::error_code ec;
  fs::create_directory(directory, ec);
  for (std::uint64_t i = 0; i < kReserveFiles; ++i) {
    const UniqueFd file(::open(path(i).c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    if (!file || ::posix_fallocate(file.get(), 0, kReserveFileBytes) != 0) return false;
  }
  return true;
}

}  // namespace

static void json_fields(api::JsonFields& f, NodeRecord& record) {
  f("nodeName", record.node_name);
  f("datastore", record.datastore);
}

NodeRecord NodeRecord::read(const std::string& data_dir) {
  const Result<std::string> text = read_protected(node_record_path(data_dir));
  const auto record = text ? api::parse_record<NodeRecord>(*text) : text.error();
  return record ? *record : NodeRecord();
}

Result<void> NodeRecord::write(const std::string& data_dir) const {
  if (read(data_dir) == *this) return {};
  return write_protected(node_record_path(data_dir), api::record_json(*this) + "\n");
}

Result<void> forget_datastore(const std::string& data_dir) {
  return NodeRecord{NodeRecord::read(data_dir).node_name, ""}.write(data_dir);
}

Result<void> check_not_lost(const std::string& path) {
  if (!is_missing_or_empty(path)) return {};
  return invalid(path + " is missing or empty, but this data directory has held a cluster");
}

Result<std::string> make_damaged_directory(const std::string& data_dir) {
  constexpr int kMaxKept = 3;
  int number = 1;
  const auto directory = [&] { return fmt::format("{}/damaged/{}", data_dir, number); };
  while (number < kMaxKept && !is_missing_or_empty(directory())) ++number;
  SKIFF_CHECK(files::make_private_directory(directory()));
  return directory();
}

Result<std::string> archive_damaged_database(const std::string& data_dir) {
  SKIFF_TRY(std::string directory, make_damaged_directory(data_dir));
  std::error_code ec;
  // A write-ahead log that is left from the previous database would corrupt this one.
  if (cmdutil::path_exists(data_dir + "/state.db")) fs::remove(directory + "/state.db-wal", ec);
  // The database goes first: without it, the next start does not use what is left.
  for (const char* name : {"/state.db", "/state.db-wal", "/state.db-shm", "/state.db-mark"}) {
    if (!cmdutil::path_exists(data_dir + name)) continue;
    fs::rename(data_dir + name, directory + name, ec);
    if (ec) return errno_error(ec.value(), "failed to move " + data_dir + name);
  }
  return directory;
}

std::string keep_damaged_file(const std::string& data_dir, const std::string& path,
                              std::string name) {
  const Result<std::string> kept = keep_file(data_dir, name, path, Kept::damaged);
  return kept ? ", and kept the damaged file as " + *kept : "";
}

void free_space_if_full(const std::string& data_dir, RemoveLogs remove_logs) {
  if (has_capacity(data_dir, 1)) return;
  remove_logs(data_dir + "/kubelet", data_dir);
  if (has_capacity(data_dir, 1) || !cmdutil::path_exists(data_dir + "/reserve")) return;
  std::error_code ec;
  fs::remove_all(data_dir + "/reserve", ec);
  log::warn("process", "the disk is full; released the reserved space", {{"directory", data_dir}});
}

Task<void> restore_reserve(Env env, std::string data_dir) {
  while (!co_await env.blocking->run([&] { return create_reserve(data_dir); })) {
    co_await env.clock->sleep_for(1min);
  }
}

// The path must be short enough for sockets, cleared on reboot and unique per data directory.
std::string runtime_state_dir(const std::string& data_dir) {
  const std::string base = ::geteuid() == 0 ? "/run/skiff" : data_dir + "/run";
  if (data_dir == cmdutil::default_data_dir()) return base;
  return base + "-" + pki::sha256_hex(data_dir).substr(0, 8);
}

}  // namespace skiff::daemon
