#include "pod_control.hpp"

#include "writes.hpp"

namespace skiff::controllers {

Task<Result<void>> PodControl::create(api::ObjectView owner,
                                      std::vector<Document<corev1::Pod>> pods,
                                      Outcome* outcome) const {
  std::ptrdiff_t size = 1;
  for (auto at = pods.begin(); at != pods.end(); size = std::min(2 * size, kWritesPerBatch)) {
    if ((*at)->labels().empty()) co_return Error{Code::invalid, "unable to create pods, no labels"};
    std::vector<Write> writes;
    for (; at != pods.end() && std::ssize(writes) < size; ++at) {
      writes.push_back(create_write(resources::kPods, std::move(*at)));
    }
    const auto results = co_await context_.client->batch(std::move(writes));
    std::optional<Error> error;
    for (const auto& result : results) {
      if (result) {
        outcome->wrote(*pods_, **result);
        context_.events->event(owner, "Normal", "SuccessfulCreate",
                               "Created pod: " + (*result)->name());
      } else if (!error) {
        error = result.error();
      }
    }
    if (!error) continue;
    if (namespace_terminating(*error)) break;
    context_.events->event(owner, "Warning", "FailedCreate", "Error creating: " + error->message);
    co_return *error;
  }
  co_return Result<void>{};
}

Task<Result<void>> PodControl::remove(api::ObjectView owner, std::vector<PodPtr> pods,
                                      Outcome* outcome) const {
  std::vector<Write> writes;
  for (const PodPtr& pod : pods) writes.push_back(delete_write(resources::kPods, *pod));
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::optional<Error> first_error;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const auto& pod = pods[i]->name();
    if (results[i]) {
      outcome->removed(*pods_, *pods[i].object());
      context_.events->event(owner, "Normal", "SuccessfulDelete", "Deleted pod: " + pod);
    } else if (results[i].error().code != Code::not_found && !first_error) {
      first_error = results[i].error();
      context_.events->event(owner, "Warning", "FailedDelete",
                             "Error deleting: " + first_error->message);
    }
  }
  if (first_error) co_return annotate(*first_error, "unable to delete pods");
  co_return Result<void>{};
}

}  // namespace skiff::controllers
