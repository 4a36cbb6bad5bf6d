// Builds a database from records, for restore and fork.
#include <algorithm>
#include <filesystem>

#include "skiff/base/atomic_file.hpp"
#include "snapshot.hpp"

namespace skiff::backup {
namespace {

namespace fs = std::filesystem;
using store::Record;

Task<Result<void>> fill(store::Log* log, std::vector<Record> records, store::Revision at) {
  std::function<void(Record)> ignore = [](const Record&) {};
  SKIFF_CO_TRY([[maybe_unused]] const store::Recovered empty, co_await log->replay(ignore));
  for (Record& r : records) r.previous = 0;  // snapshots contain no previous versions
  store::Recovered recovered;
  recovered.revision = recovered.compacted = recovered.resumable = at;
  SKIFF_CO_CHECK(co_await log->replace(recovered, std::move(records)));
  co_return co_await log->sync();
}

}  // namespace

Task<Result<void>> build_database(Env env, store::SqliteOptions options,
                                  std::vector<Record> records, store::Revision min_revision) {
  for (const Record& r : records) min_revision = std::max(min_revision, r.item->modified);
  SKIFF_CO_TRY(auto log, store::open_sqlite_log(env, std::move(options)));
  const Result<void> filled = co_await fill(log.get(), std::move(records), min_revision + 1);
  const Result<void> closed = co_await log->close();
  if (!filled) co_return filled;
  co_return closed;
}

Result<std::string> move_to_backup(const std::string& database, WallTime now) {
  std::string suffix = ".replaced-" + format_time(now);
  std::erase(suffix, ':');
  std::error_code ec;
  // Move the database last, so that a retry still finds its auxiliary files.
  for (const char* part : {"-mark", "-shm", "-wal", ""}) {
    const std::string from = database + part;
    if (!fs::exists(from, ec)) continue;
    SKIFF_CHECK(files::rename_durably(from, database + suffix + part));
  }
  return database + suffix;
}

}  // namespace skiff::backup
