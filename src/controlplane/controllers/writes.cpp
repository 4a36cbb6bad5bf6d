#include "writes.hpp"

#include "skiff/lib/base/budget.hpp"

namespace skiff::controllers {

Write delete_write(const Ref& collection, api::ObjectView object) {
  Write write;
  write.type = Write::Type::remove;
  write.ref = collection.at(object.key());
  write.delete_options.uid = object.uid();
  return write;
}

Task<std::vector<Result<ObjectPtr>>> write_in_batches(client::Client* client,
                                                      std::vector<Write> writes) {
  std::vector<Result<ObjectPtr>> results;
  for (auto at = writes.begin(); at != writes.end();) {
    const auto end = at + std::min(kWritesPerBatch, writes.end() - at);
    std::vector<Write> batch(std::make_move_iterator(at), std::make_move_iterator(end));
    std::vector<Result<ObjectPtr>> written = co_await client->batch(std::move(batch));
    std::ranges::move(written, std::back_inserter(results));
    at = end;
  }
  co_return results;
}

Task<Result<void>> write_all(client::Client* client, std::vector<Write> writes) {
  const auto results = co_await write_in_batches(client, std::move(writes));
  for (const auto& result : results) SKIFF_CO_CHECK(ignore_error(Code::not_found, result));
  co_return Result<void>();
}

Task<SlowStart::Next> SlowStart::create(std::size_t count, Build build, Report report) {
  Next next = Next::proceed;
  for (std::size_t at = 0; at < count && next == Next::proceed;) {
    std::vector<Write> writes;
    Budget memory(kMaxBatchBytes);
    while (writes.size() < std::min(batch_size_, count - at) && !memory.exceeded()) {
      writes.push_back(build(at + writes.size()));
      memory.spend(writes.back().object.footprint());
    }
    const auto results = co_await client_->batch(std::move(writes));
    for (const auto& result : results) {
      if (report(at++, result) == Next::stop) next = Next::stop;
    }
    batch_size_ = std::min<std::size_t>(2 * batch_size_, kWritesPerBatch);
  }
  co_return next;
}

}  // namespace skiff::controllers
