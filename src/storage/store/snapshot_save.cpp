// Saves a snapshot. Items are collected on the event loop, one slice per iteration, and a pool
// thread encodes and writes them.
#include <algorithm>
#include <filesystem>
#include <map>
#include <numeric>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/read_limit.hpp"
#include "skiff/storage/store/store.hpp"
#include "snapshot_format.hpp"

namespace skiff::store {
namespace {

constexpr std::size_t kKeysPerIteration = 1000;  // keys gathered in one turn of the loop
constexpr std::size_t kBlockBytes = 1U << 20U;   // a block is closed once it is this large
constexpr std::size_t kKeysPerWrite = 256;       // most keys with values in memory together

// Call begin(), add() in key order, and finish(). All of them block.
class SnapshotWriter {
 public:
  SnapshotWriter(const std::string& path, Revision revision, WallTime now,
                 const SnapshotOptions& options)
      : file_(path), encryptor_(options.encryptor), min_free_percent_(options.min_free_percent) {
    info_.path = path;
    info_.format = static_cast<int>(kSnapshotFormat);
    info_.cluster = options.cluster;
    info_.revision = revision;
    info_.time = now;
  }

  Result<void> begin() {
    SKIFF_CHECK(file_.open());
    std::string header(kSnapshotMagic);
    put_fixed32(header, kSnapshotFormat);
    SKIFF_CHECK(file_.write(header));
    return write_block(BlockType::metadata, encode_metadata(info_));
  }

  Result<void> add(std::span<const ItemPtr> items) {
    for (const ItemPtr& item : items) {
      SKIFF_CHECK(use_data_keys(encryptor_, *item));
      put_record(body_, *item, encryptor_.get());
      ++info_.keys;
      if (body_.size() < kBlockBytes) continue;
      SKIFF_CHECK(write_block(BlockType::records, body_));
      body_.clear();
    }
    return {};
  }

  Result<SnapshotInfo> finish() {
    if (!body_.empty()) SKIFF_CHECK(write_block(BlockType::records, body_));
    std::string end;
    put_fixed64(end, info_.keys);
    put_fixed64(end, file_.size());
    SKIFF_CHECK(write_block(BlockType::trailer, end));
    SKIFF_CHECK(file_.sync());
    SKIFF_CHECK(file_.commit());
    info_.bytes = file_.size();
    return info_;
  }

 private:
  Result<void> write_block(BlockType type, const std::string& payload) {
    SKIFF_CHECK(check_free_space(payload.size()));
    return file_.write(encode_block(type, blocks_++, payload));
  }

  Result<void> check_free_space(std::uint64_t needed) const {
    if (min_free_percent_ == 0) return {};
    std::error_code ec;
    const auto disk = std::filesystem::space(std::filesystem::path(info_.path).parent_path(), ec);
    if (ec || disk.available >= needed + disk.capacity / 100 * min_free_percent_) return {};
    return Error{Code::conflict, fmt::format("less than {}% of the disk of {} would be free",
                                             min_free_percent_, info_.path)};
  }

  files::AtomicFile file_;
  EncryptorPtr encryptor_;
  unsigned min_free_percent_;
  SnapshotInfo info_;
  std::uint64_t blocks_ = 0;
  std::string body_;
};

// With etcd, the keys of a transaction share a revision, but a snapshot is restored into a log that
// identifies records by it. All but one get a new revision above `newest`, skiff's own keys rather
// than objects. Returns those by the position in `items`. Reads no values.
std::map<std::size_t, Revision> unique_revisions(const std::vector<ItemPtr>& items,
                                                 Revision newest) {
  std::vector<std::size_t> by_revision(items.size());
  std::iota(by_revision.begin(), by_revision.end(), 0);
  std::ranges::stable_sort(by_revision, {}, [&](std::size_t i) {
    return std::pair(items[i]->modified, items[i]->key.starts_with("/skiff/"));
  });
  std::map<std::size_t, Revision> renumbered;
  Revision previous = 0;
  for (const std::size_t i : by_revision) {
    if (std::exchange(previous, items[i]->modified) == items[i]->modified) renumbered[i] = ++newest;
  }
  return renumbered;
}

template <class Work>
Task<std::invoke_result_t<Work>> run_off_loop(Env env, Work work) {
  if (env.blocking == nullptr) co_return work();
  co_return co_await env.blocking->run(std::move(work));
}

// The size of a value that is paged out is not known, so it counts as the largest.
std::span<ItemPtr> next_slice(std::span<ItemPtr> rest) {
  std::size_t room = log_read_limit(kKeysPerWrite);
  std::size_t count = 0;
  while (count < std::min(kKeysPerWrite, rest.size()) && room > 0) {
    if (rest[count++]->is_paged_out()) --room;
  }
  return rest.first(count);
}

// Lets go of each slice once it is written, so that the store can page it out again.
Task<Result<SnapshotInfo>> write_in_slices(Env env, const Store* store, std::vector<ItemPtr> items,
                                           std::map<std::size_t, Revision> renumbered,
                                           SnapshotWriter* writer) {
  SKIFF_CO_CHECK(co_await run_off_loop(env, [&] { return writer->begin(); }));
  for (std::size_t from = 0; from < items.size();) {
    const auto slice = next_slice(std::span(items).subspan(from));
    SKIFF_CO_CHECK(co_await store->read_back(slice));
    while (!renumbered.empty() && renumbered.begin()->first < from + slice.size()) {
      const auto next = renumbered.extract(renumbered.begin());
      const Item& item = *items[next.key()];
      items[next.key()] = std::make_shared<Item>(
          Item{item.key, item.value, item.created, next.mapped(), item.attributes, {}});
    }
    SKIFF_CO_CHECK(co_await run_off_loop(env, [&] { return writer->add(slice); }));
    std::ranges::fill(slice, nullptr);
    from += slice.size();
  }
  co_return co_await run_off_loop(env, [&] { return writer->finish(); });
}

Error save_error(const Error& cause, const std::string& path) {
  // errno_error() uses this code only for ENOSPC and EDQUOT.
  if (cause.code != Code::unavailable) return annotate(cause, "failed to create the snapshot");
  return {Code::unavailable, "failed to write the snapshot " + path +
                                 ": the disk is full; free up space, or write it elsewhere"};
}

}  // namespace

Result<SnapshotInfo> save_items(const std::string& path, const std::vector<ItemPtr>& items,
                                Revision revision, WallTime now, const SnapshotOptions& options) {
  SnapshotWriter writer(path, revision, now, options);
  Result<SnapshotInfo> written = [&]() -> Result<SnapshotInfo> {
    SKIFF_CHECK(writer.begin());
    SKIFF_CHECK(writer.add(items));
    return writer.finish();
  }();
  if (!written) return save_error(written.error(), path);
  return written;
}

Task<Result<SnapshotInfo>> save_snapshot(Env env, const Store& store, std::string path,
                                         SnapshotOptions options) {
  const Revision revision = store.revision();
  const WallTime now = env.clock->wall();
  std::vector<ItemPtr> items;
  Range rest;
  for (bool more = true; more;) {
    auto page = store.range(rest, kKeysPerIteration, revision, Detail::deferred);
    if (!page) {
      co_return annotate(page.error(), "the snapshot could not keep up with the writes: try again");
    }
    more = page->more;
    if (more) rest.begin = page->items.back()->key + '\0';
    items.insert(items.end(), std::make_move_iterator(page->items.begin()),
                 std::make_move_iterator(page->items.end()));
    if (more) co_await yield();
  }
  auto renumbered = co_await run_off_loop(env, [&] { return unique_revisions(items, revision); });
  SnapshotWriter writer(path, revision + std::ssize(renumbered), now, options);
  Result<SnapshotInfo> written =
      co_await write_in_slices(env, &store, std::move(items), std::move(renumbered), &writer);
  if (!written) co_return save_error(written.error(), path);
  co_return written;
}

}  // namespace skiff::store
