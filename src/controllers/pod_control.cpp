#include "pod_control.hpp"

#include "objects.hpp"

namespace skiff::controllers {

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

Task<Result<void>> PodControl::create(ObjectPtr owner, std::vector<Value> pods,
                                      Outcome* outcome) const {
  if (pods.empty()) co_return Result<void>{};
  std::vector<Write> writes(pods.size());
  for (std::size_t i = 0; i < pods.size(); ++i) {
    writes[i].ref = resources::kPods.in(owner->ns());
    writes[i].object = std::move(pods[i]);
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::optional<Error> first;
  for (const auto& result : results) {
    if (result) {
      outcome->wrote(*pods_, **result);
      context_.events->event(*owner, "Normal", "SuccessfulCreate",
                             "Created pod: " + (*result)->name());
    } else if (!first && !namespace_terminating(result.error())) {
      first = result.error();
      context_.events->event(*owner, "Warning", "FailedCreate",
                             "Error creating: " + first->message);
    }
  }
  if (first) co_return *first;
  co_return Result<void>{};
}

Task<Result<void>> PodControl::remove(ObjectPtr owner, std::vector<ObjectPtr> pods,
                                      Outcome* outcome) const {
  if (pods.empty()) co_return Result<void>{};
  std::vector<Write> writes;
  for (const ObjectPtr& pod : pods) {
    Write write;
    write.type = Write::Type::remove;
    write.ref = resources::kPods.at(pod->key());
    write.delete_options.uid = pod->uid();
    writes.push_back(std::move(write));
  }
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::optional<Error> first;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const std::string& pod = pods[i]->name();
    if (results[i]) {
      outcome->removed(*pods_, *pods[i]);
      context_.events->event(*owner, "Normal", "SuccessfulDelete", "Deleted pod: " + pod);
    } else if (results[i].error().code != Code::not_found && !first) {
      first = results[i].error();
      context_.events->event(*owner, "Warning", "FailedDelete",
                             "Error deleting pod \"" + pod + "\": " + first->message);
    }
  }
  if (first) co_return *first;
  co_return Result<void>{};
}

}  // namespace skiff::controllers
