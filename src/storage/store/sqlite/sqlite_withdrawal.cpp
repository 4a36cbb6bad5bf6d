// Removes the rows of an append that the store has withdrawn while it waited for the disk.
#include "sqlite/sqlite_file.hpp"

namespace skiff::store {
namespace {

constexpr const char* kWithdrawnKey = "/.skiff/withdrawn";

}  // namespace

void SqliteFile::buffer(const std::vector<Record>& records) {
  BufferChanges changes;
  std::vector<Row> none;
  for (const Record& record : records) plan_write(record, changes, none);
  last_revision_ = records.back().item->modified;
  apply(std::move(changes));
}

Result<void> SqliteFile::remove_withdrawn() {
  if (withdrawn_rows_.empty()) return {};
  SKIFF_CHECK(mark_open());
  // PATH-mark may have the last revision, and a start refuses a database that ends earlier. So the
  // deletion of a key that never existed takes the place of that row. It leaves no history.
  Record end;
  end.item = std::make_shared<Item>(Item{
      .key = kWithdrawnKey, .created = withdrawn_rows_.back(), .modified = withdrawn_rows_.back()});
  end.erase = end.is_volatile = true;
  end.time = last_write_;
  SKIFF_CHECK(transaction([&] {
    for (const Revision row : withdrawn_rows_) {
      if (const int code = delete_row(row); code != SQLITE_OK) return code;
    }
    digest_.state.reset();  // it has counted those rows
    return insert(end, 0);
  }));
  withdrawn_rows_.clear();
  return {};
}

}  // namespace skiff::store
