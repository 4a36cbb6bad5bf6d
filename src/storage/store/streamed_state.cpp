#include "skiff/storage/store/streamed_state.hpp"

namespace skiff::store {
namespace {

Result<std::vector<Record>> collect_state(const StateSource& state) {
  std::vector<Record> records;
  SKIFF_CHECK(state([&](Record record) { records.push_back(std::move(record)); }));
  return records;
}

}  // namespace

Task<Result<void>> replace_state(Log* log, Recovered at, StateSource state) {
  if (auto* streaming = dynamic_cast<StreamingLog*>(log))
    co_return co_await streaming->replace_from(at, std::move(state));
  SKIFF_CO_TRY(auto records, collect_state(state));
  co_return co_await log->replace(at, std::move(records));
}

Result<void> replace_state(LogListener& listener, Recovered at, const StateSource& state) {
  if (auto* streaming = dynamic_cast<StreamingListener*>(&listener))
    return streaming->replace_from(at, state);
  SKIFF_TRY(auto records, collect_state(state));
  listener.replace(at, std::move(records));
  return {};
}

StateSource source_of(const std::vector<Record>& records) {
  return [&records](const std::function<void(Record)>& each) {
    for (const Record& record : records) each(record);
    return Result<void>();
  };
}

}  // namespace skiff::store
