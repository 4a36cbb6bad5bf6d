// Saves a snapshot. Items are collected on the event loop, one slice per iteration, and a pool
// thread encodes and writes them.
#include <algorithm>

#include "skiff/lib/base/atomic_file.hpp"
#include "skiff/storage/store/data_keys.hpp"
#include "skiff/storage/store/store.hpp"
#include "snapshot_format.hpp"

namespace skiff::store {
namespace {

constexpr std::size_t kKeysPerIteration = 1000;  // keys gathered in one turn of the loop
constexpr std::size_t kBlockBytes = 1U << 20U;   // a block is closed once it is this large

Result<SnapshotInfo> write_snapshot(SnapshotInfo info, const std::vector<ItemPtr>& items,
                                    EncryptorPtr encryptor) {
  files::AtomicFile file(info.path);
  SKIFF_CHECK(file.open());
  std::string header(kSnapshotMagic);
  put_fixed32(header, kSnapshotFormat);
  SKIFF_CHECK(file.write(header));
  std::uint64_t index = 0;
  SKIFF_CHECK(file.write(encode_block(BlockType::metadata, index++, encode_metadata(info))));
  std::string body;
  for (const ItemPtr& item : items) {
    SKIFF_CHECK(use_data_keys(encryptor, *item));
    put_record(body, *item, encryptor.get());
    if (body.size() < kBlockBytes) continue;
    SKIFF_CHECK(file.write(encode_block(BlockType::records, index++, body)));
    body.clear();
  }
  if (!body.empty()) SKIFF_CHECK(file.write(encode_block(BlockType::records, index++, body)));
  std::string end;
  put_fixed64(end, items.size());
  put_fixed64(end, file.size());
  SKIFF_CHECK(file.write(encode_block(BlockType::trailer, index, end)));
  SKIFF_CHECK(file.sync());
  SKIFF_CHECK(file.commit());
  info.keys = items.size();
  info.bytes = file.size();
  return info;
}

// With etcd, the keys of a transaction share a revision, but a snapshot is restored into a log that
// identifies records by it. All but one get a new revision, skiff's own keys rather than objects.
// Returns the snapshot's revision.
Revision make_revisions_unique(std::vector<ItemPtr>& items, Revision newest) {
  std::vector<ItemPtr*> by_revision;
  for (ItemPtr& item : items) by_revision.push_back(&item);
  std::ranges::stable_sort(by_revision, {}, [](const ItemPtr* item) {
    return std::pair((*item)->modified, (*item)->key.starts_with("/skiff/"));
  });
  Revision previous = 0;
  for (ItemPtr* slot : by_revision) {
    const Item& item = **slot;
    if (std::exchange(previous, item.modified) != item.modified) continue;
    *slot = std::make_shared<Item>(
        Item{item.key, item.value, item.created, ++newest, item.attributes, {}});
  }
  return newest;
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
  SnapshotInfo info;
  info.path = path;
  info.format = static_cast<int>(kSnapshotFormat);
  info.cluster = options.cluster;
  info.revision = revision;
  info.time = now;
  Result<SnapshotInfo> written = write_snapshot(std::move(info), items, options.encryptor);
  if (!written) return save_error(written.error(), path);
  return written;
}

Task<Result<SnapshotInfo>> save_snapshot(Env env, const Store& store, std::string path,
                                         SnapshotOptions options) {
  co_await store.page_in(Range());
  const Revision revision = store.revision();
  const WallTime now = env.clock->wall();
  std::vector<ItemPtr> items;
  Range rest;
  for (bool more = true; more;) {
    auto page = store.range(rest, kKeysPerIteration, revision);
    if (!page) {
      co_return annotate(page.error(), "the snapshot could not keep up with the writes: try again");
    }
    more = page->more;
    if (more) rest.begin = page->items.back()->key + '\0';
    items.insert(items.end(), std::make_move_iterator(page->items.begin()),
                 std::make_move_iterator(page->items.end()));
    if (more) co_await yield();
  }
  auto work = [path, items = std::move(items), revision, now, options] {
    std::vector<ItemPtr> unique = items;
    const Revision newest = make_revisions_unique(unique, revision);
    return save_items(path, unique, newest, now, options);
  };
  if (env.blocking == nullptr) co_return work();
  co_return co_await env.blocking->run(std::move(work));
}

}  // namespace skiff::store
