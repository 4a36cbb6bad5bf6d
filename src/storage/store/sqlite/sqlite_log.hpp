// Opens the SQLite log with the caller's I/O counters and fault injection settings, for tests.
#pragma once

#include <memory>

#include "skiff/storage/store/repair.hpp"
#include "sqlite/metered_vfs.hpp"

namespace skiff::store {

Result<std::unique_ptr<Log>> open_sqlite_log_on(Env env, SqliteOptions options,
                                                std::shared_ptr<DiskState> disk,
                                                std::optional<RepairOptions> repair = {});

}  // namespace skiff::store
