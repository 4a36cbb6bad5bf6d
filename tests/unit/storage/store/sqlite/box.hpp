// A single server's store that can repair itself, and ways to damage its files.
#pragma once

#include <sqlite3.h>

#include <map>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/random.hpp"
#include "skiff/storage/store/salvage.hpp"
#include "unit/storage/store/machine.hpp"

namespace skiff::store::testing::single_server {

namespace fs = std::filesystem;
using State = std::map<std::string, std::pair<std::string, Revision>>;

inline Task<bool> to_end(Task<void> task) {
  co_await std::move(task);
  co_return true;
}

inline void overwrite(const std::string& path, std::size_t at, std::string_view bytes) {
  std::fstream file(path, std::ios::binary | std::ios::in | std::ios::out);
  file.seekp(static_cast<std::streamoff>(at));
  REQUIRE(file.write(bytes.data(), static_cast<std::streamsize>(bytes.size())));
}

// Flips `bits` in the byte at `offset` of each occurrence of `text`. A salvage corrects a single
// one.
inline void flip(const std::string& path, const std::string& text, std::size_t offset = 0,
                 unsigned bits = 1) {
  const std::string bytes = file_contents(path);
  REQUIRE(has(bytes, text));
  for (auto at = bytes.find(text); at != bytes.npos; at = bytes.find(text, at + 1))
    overwrite(path, at + offset, std::string(1, static_cast<char>(bytes[at + offset] ^ bits)));
}

inline void execute_sql(const std::string& path, const std::string& sql) {
  sqlite3* db = nullptr;
  REQUIRE(sqlite3_open(path.c_str(), &db) == SQLITE_OK);
  // A flipped bit fires no trigger.
  sqlite3_db_config(db, SQLITE_DBCONFIG_ENABLE_TRIGGER, 0, nullptr);
  sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  CHECK(sqlite3_exec(db, sql.c_str(), nullptr, nullptr, nullptr) == SQLITE_OK);
  sqlite3_close(db);
}

// Sets that flag in the row with `value`, and changes no checksum of skiff's.
inline void mark_as_deletion(const std::string& path, const std::string& value) {
  sqlite3* db = nullptr;
  REQUIRE(sqlite3_open(path.c_str(), &db) == SQLITE_OK);
  sqlite3_db_config(db, SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, 1, nullptr);
  const std::string sql =
      "UPDATE records SET flags=flags|1 WHERE CAST(value AS TEXT)='" + value + "'";
  CHECK(sqlite3_exec(db, sql.c_str(), nullptr, nullptr, nullptr) == SQLITE_OK);
  CHECK(sqlite3_changes(db) == 1);
  sqlite3_close(db);
}

struct Box : Machine {
  explicit Box(const Directory& directory)
      : Machine(directory.file()), kept(directory.file("kept")) {
    log::set_level(log::Level::off);
    options.encryptor = std::make_shared<ToyEncryptor>('k');
    repair = {{Range::prefix("/events/")}, [this]() -> Result<std::string> {
                fs::create_directory(kept);
                return kept;
              }};
  }
  ~Box() { log::set_level(log::Level::info); }

  RepairableLog& database() const { return dynamic_cast<RepairableLog&>(*log); }
  void must_start() { REQUIRE(message_of(start()) == ""); }
  void restart() {
    stop();
    must_start();
  }
  void write(Op op) {
    op.is_volatile = op.key.starts_with("/events/");
    REQUIRE(commit(std::move(op)).has_value());
  }
  State state() const {
    State out;
    const Page page = store->range({}).value();
    for (const ItemPtr& item : page.items) out[item->key] = {item->value, item->modified};
    return out;
  }
  Result<Repair> repair_now() { return loop.run(database().repair(store.get())); }
  bool check_finds_damage() {
    REQUIRE(message_of(loop.run(database().check(CheckScope::all))) == "");
    return database().is_damaged();
  }

  // Creates, updates and deletes keys of each kind, in commits of twenty.
  void churn(Random& random, int commits) {
    constexpr const char* kKinds[] = {"/maps/", "/secrets/", "/events/"};
    for (; commits > 0; --commits) {
      std::vector<Op> batch;
      for (int i = 0; i < 20; ++i) {
        const std::string key = kKinds[random.below(3)] + std::to_string(random.below(25));
        const std::string value(random.below(20) == 0 ? 6000 : random.below(200), 'v');
        batch.push_back(random.below(5) == 0 ? erase(key) : put(key, value + key));
        batch.back().is_volatile = key.starts_with("/events/");
      }
      for (const auto& result : loop.run(store->commit(std::move(batch))))
        REQUIRE((result || result.error().code == Code::not_found));
    }
  }
  // Leaves history, superseded rows and current versions in the main file.
  void fill(Random& random) {
    must_start();
    churn(random, 50);
    REQUIRE(loop.run(log->compact(0)).has_value());
    stop();
    earlier = file_contents(options.path);
    must_start();
    snapshot.clear();
    const Page page = store->range({}).value();
    for (const ItemPtr& item : page.items) snapshot.push_back({item});
    churn(random, 3);
    restart();
  }
  void write_samples() {
    must_start();
    write(put("/maps/a", "superseded value"));
    write(put("/maps/a", "current value"));
    write(put("/maps/gone", "v"));
    write(erase("/maps/gone"));
    write(put("/secrets/a", "secret"));
    write(put("/events/a", "first event"));
    write(put("/events/b", "second event"));
    restart();
  }

  // Returns the result, after checking that it names each key that differs from `expected`.
  Salvage salvage(const State& expected) const {
    SavedState saved{0, snapshot};
    for (Record& one : saved.records) {
      saved.revision = std::max(saved.revision, one.item->modified);
      one.is_volatile = one.item->key.starts_with("/events/");
    }
    const Salvage out = salvage_database(options.path, options.encryptor.get(), saved).value();
    State differing = expected;
    for (const Record& record : out.state) {
      const auto& key = record.item->key;
      if (differing[key] == std::pair(record.item->value, record.item->modified))
        differing.erase(key);
      if (key.starts_with("/maps/") && isdigit(key.back()))
        CHECK(record.item->value.ends_with(key));
    }
    if (out.verified && !out.incomplete) {
      std::erase_if(differing, [](const auto& one) { return one.first.starts_with("/events/"); });
      CHECK(differing == State());
    }
    for (const std::string& key : out.outdated) differing.erase(key);
    if (!out.incomplete) CHECK(differing.size() <= out.lost.size());
    return out;
  }

  std::string kept;
  std::string earlier;           // the file in the middle of fill()
  std::vector<Record> snapshot;  // the state then
};

}  // namespace skiff::store::testing::single_server
