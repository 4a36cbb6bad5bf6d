// Reads the state at one revision from the SQLite log, and holds back compaction meanwhile.
#pragma once

#include <set>

#include "sqlite/sqlite_reader.hpp"

namespace skiff::store {

// Searches one subrange at a time, and serves pages from its results. `Owner` is the log.
template <class Owner>
class SqliteStateReader final : public StateReader {
 public:
  SqliteStateReader(Owner& log, Range range, Revision at, std::size_t max_results)
      : log_(log),
        range_(range),
        rest_(std::move(range)),
        at_(at),
        max_results_(max_results),
        registration_(log.reader_revisions_.insert(at)) {
    log_.pin();
  }
  ~SqliteStateReader() override {
    log_.reader_revisions_.erase(registration_);
    log_.pin();
  }
  SqliteStateReader(const SqliteStateReader&) = delete;
  SqliteStateReader& operator=(const SqliteStateReader&) = delete;

  Task<Result<std::vector<Record>>> next(std::size_t limit) override {
    constexpr std::size_t kPageBytes = 512U << 10U;
    std::vector<Record> page;
    SKIFF_CO_CHECK(log_.retention_.check(range_, at_));
    while (!done_ && page.empty()) {
      if (!search_) SKIFF_CO_CHECK(co_await begin_search());
      auto job = [log = &log_, search = search_, limit] {
        return log->reader_->fetch_page(*search, limit == 0 ? SIZE_MAX : limit, kPageBytes);
      };
      SKIFF_CO_TRY(page, co_await log_.reader_thread_.run(std::move(job)));
      end_search_if_empty();
    }
    // Records compacted during the read may be missing.
    SKIFF_CO_CHECK(log_.retention_.check(range_, at_));
    co_return page;
  }

  // Like Log::state().
  Task<Result<std::vector<Record>>> read(std::size_t limit) {
    std::vector<Record> all;
    SKIFF_CO_CHECK(log_.retention_.check(range_, at_));
    while (!done_ && (limit == 0 || all.size() < limit)) {
      if (!search_) SKIFF_CO_CHECK(co_await begin_search());
      SKIFF_CO_CHECK(co_await log_.fetch(search_, limit, &all));
      end_search_if_empty();
    }
    SKIFF_CO_CHECK(log_.retention_.check(range_, at_));
    co_return all;
  }

 private:
  Task<Result<void>> begin_search() {
    search_ = std::make_shared<SqliteReader::Search>();
    search_->range = rest_;
    search_->until = at_;
    search_->state = true;
    search_->max_results = max_results_;
    SKIFF_CO_CHECK(co_await log_.run_search(search_));
    search_->truncate(0);
    co_return Result<void>();
  }

  void end_search_if_empty() {
    if (!search_->newest.empty()) return;
    done_ = search_->range.end == rest_.end;
    rest_.begin = search_->range.end;
    search_.reset();
  }

  Owner& log_;
  Range range_, rest_;
  Revision at_;
  std::size_t max_results_;
  std::multiset<Revision>::iterator registration_;
  std::shared_ptr<SqliteReader::Search> search_;
  bool done_ = false;
};

}  // namespace skiff::store
