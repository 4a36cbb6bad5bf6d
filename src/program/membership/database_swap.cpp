#include "skiff/program/membership/database_swap.hpp"

#include <unistd.h>

#include "raft_membership.hpp"
#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/program/daemon/data_dir.hpp"
#include "skiff/program/membership/lost_state.hpp"

namespace skiff::membership {
namespace {

std::string next_database_path(const std::string& data_dir) { return data_dir + "/state.db-next"; }

// state.db goes first, which commits the swap, and comes back last.
Result<void> install_next_database(const std::string& data_dir) {
  SKIFF_TRY(const std::string kept_in, daemon::archive_damaged_database(data_dir));
  SKIFF_CHECK(files::sync_parent_directory(data_dir + "/state.db"));
  if (is_only_member(data_dir)) {
    SKIFF_CHECK(archive_raft_log(data_dir, kept_in));
    SKIFF_CHECK(daemon::forget_datastore(data_dir));  // it begins a new log
  }
  return files::rename_durably(next_database_path(data_dir), data_dir + "/state.db");
}

}  // namespace

Result<void> swap_database(const std::string& data_dir, const std::string& staged) {
  if (path_exists(staged + "-wal"))
    return unavailable("failed to write " + staged + ": its write-ahead log remains");
  SKIFF_CHECK(files::rename_durably(staged, next_database_path(data_dir)));
  return install_next_database(data_dir);
}

Result<void> finish_database_swap(const std::string& data_dir) {
  const std::string next = next_database_path(data_dir);
  if (!path_exists(next)) return {};
  if (!path_exists(data_dir + "/state.db")) return install_next_database(data_dir);
  if (::unlink(next.c_str()) != 0) return errno_error(errno, "failed to delete " + next);
  return files::sync_parent_directory(next);
}

}  // namespace skiff::membership
