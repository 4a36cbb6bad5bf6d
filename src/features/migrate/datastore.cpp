#include "datastore.hpp"

#include <fcntl.h>
#include <sqlite3.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::migrate {
namespace {

// kine appends a row for each write. One statement reads one consistent state.
constexpr const char* kCurrentRows =
    "SELECT id, name, deleted, value FROM kine WHERE id IN (SELECT max(id) FROM kine GROUP BY "
    "name)";

std::string_view column(sqlite3_stmt* row, int index) {
  const auto* bytes = static_cast<const char*>(sqlite3_column_blob(row, index));
  return {bytes, static_cast<std::size_t>(sqlite3_column_bytes(row, index))};
}

// An ordinary connection would create files beside the database, and merge the write-ahead log into
// it. Without a writer, no lock and no shared memory are needed.
std::string read_only_uri(const std::string& path, Writer writer) {
  std::string uri = "file:";
  for (const char c : path) uri += "%" + to_hex({&c, 1});
  if (::access((path + "-wal").c_str(), F_OK) != 0) return uri + "?immutable=1";
  return uri + (writer == Writer::running ? "?mode=ro" : "?mode=ro&vfs=unix-none");
}

Result<Datastore> read_kine(const std::string& path, Writer writer) {
  sqlite3* database = nullptr;
  sqlite3_stmt* row = nullptr;
  const ScopeExit close([&] {
    sqlite3_finalize(row);
    sqlite3_close(database);
  });
  const auto failure = [&] { return invalid(sqlite3_errmsg(database)); };
  if (sqlite3_open_v2(read_only_uri(path, writer).c_str(), &database,
                      SQLITE_OPEN_READONLY | SQLITE_OPEN_URI, nullptr) != SQLITE_OK) {
    return failure();
  }
  sqlite3_db_config(database, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  sqlite3_busy_timeout(database, 30'000);
  const char* locking = writer == Writer::stopped ? "PRAGMA locking_mode=EXCLUSIVE" : "";
  if (sqlite3_exec(database, locking, nullptr, nullptr, nullptr) != SQLITE_OK ||
      sqlite3_prepare_v2(database, "PRAGMA integrity_check(1)", -1, &row, nullptr) != SQLITE_OK ||
      sqlite3_step(row) != SQLITE_ROW) {
    return failure();
  }
  // A damaged index would hide rows without an error.
  if (column(row, 0) != "ok") return invalid("it is corrupt: " + std::string(column(row, 0)));
  sqlite3_finalize(row);
  if (sqlite3_prepare_v2(database, kCurrentRows, -1, &row, nullptr) != SQLITE_OK) return failure();
  Datastore out;
  int status = 0;
  while ((status = sqlite3_step(row)) == SQLITE_ROW) {
    out.revision = std::max<std::int64_t>(out.revision, sqlite3_column_int64(row, 0));
    if (sqlite3_column_int(row, 2) == 0 && column(row, 1).starts_with(kRegistryPrefix)) {
      out.values.emplace(column(row, 1), column(row, 3));
    }
  }
  if (status != SQLITE_DONE) return failure();
  return out;
}

Result<Datastore> read_by_format(const std::string& path, Writer writer) {
  const UniqueFd file(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
  struct stat status {};
  if (!file || ::fstat(file.get(), &status) != 0) return errno_error(errno, "cannot open it");
  if (!S_ISREG(status.st_mode) || status.st_size == 0) return invalid("it is empty or not a file");
  std::string magic(16, '\0');
  if (::read(file.get(), magic.data(), magic.size()) < 0)
    return errno_error(errno, "cannot read it");
  if (magic.starts_with("SQLite format 3")) return read_kine(path, writer);
  if (magic.starts_with("PK\3\4")) return invalid("it is a ZIP archive; unzip it first");
  // etcd maps its database too, so on a 32-bit machine it writes none that is too large for this.
  if (!std::in_range<std::size_t>(status.st_size)) return errno_error(EFBIG, "cannot map it");
  const auto size = static_cast<std::size_t>(status.st_size);
  void* mapped = ::mmap(nullptr, size, PROT_READ, MAP_PRIVATE, file.get(), 0);
  if (mapped == MAP_FAILED) return errno_error(errno, "cannot map it");
  const ScopeExit unmap([&] { ::munmap(mapped, size); });
  return parse_etcd_snapshot({static_cast<const char*>(mapped), size});
}

}  // namespace

Result<Datastore> read_datastore(const std::string& path, Writer writer) {
  Result<Datastore> read = read_by_format(path, writer);
  if (read && (read->revision < 0 || read->revision > INT64_MAX / 2)) {
    read = invalid("its revision is out of range");
  }
  if (read && !read->values.contains(std::string(kRegistryPrefix) + "namespaces/kube-system")) {
    read = invalid("it holds no Kubernetes cluster");
  }
  return annotate(std::move(read), "failed to read the datastore " + path);
}

}  // namespace skiff::migrate
