// Collects the rows of a database that may be damaged. It looks at every page that is in use and
// follows no tree, so a damaged page costs only its own rows. Blocks, and writes nothing.
#pragma once

#include <functional>

#include "sqlite/sqlite_base.hpp"

namespace skiff::store {

struct RowVisitors {
  // A row of `records`, which may be damaged. An intact one may be visited more than once.
  std::function<void(const RawRecord&)> record;
  // A row of the history. It may be damaged, but its entry in the directory is intact.
  std::function<void(const RawRecord&, const BlockEntry&)> superseded;
};

struct StoredState {
  StateDigest digest;           // may be damaged
  bool has_later_rows = false;  // the visitor has seen all of them, intact
};

struct RawScan {
  // The visitor has seen every row of `records`, and the RowLinks of the damaged ones are right.
  bool complete = false;
  Revision durable = 0;              // the newest revision of which there is a trace
  std::optional<Revision> verified;  // the rows up to this one match the digest
  Revision newest = 0;               // of the intact rows and the digest
  std::vector<StoredState> states;
  bool closed = false;  // by the last process that has written to it
  bool has_damaged_frames = false;
};

// Which frames of a damaged write-ahead log are read.
enum class WalScope : std::uint8_t { before_damage, all };

// Either file may be missing.
Result<RawScan> scan_database(const std::string& path, WalScope scope, const RowVisitors& visit);

// Counts the transactions behind a damaged frame of the write-ahead log, which SQLite ignores,
// that have records newer than `recovered`.
struct DiscardedWrites {
  int transactions = 0;
  Revision newest = 0;
};
DiscardedWrites find_discarded_writes(const std::string& path, Revision recovered);

}  // namespace skiff::store
