#include "pod_control.hpp"

#include "writes.hpp"

namespace skiff::controllers {

Task<Result<void>> PodControl::create(api::ObjectView owner,
                                      std::vector<Document<corev1::Pod>> pods,
                                      Outcome* outcome) const {
  if (pods.empty()) co_return Result<void>{};
  std::vector<Write> writes;
  writes.reserve(pods.size());
  for (auto& pod : pods) writes.push_back(create_write(resources::kPods, std::move(pod)));
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::optional<Error> first_error;
  for (const auto& result : results) {
    if (result) {
      outcome->wrote(*pods_, **result);
      context_.events->event(owner, "Normal", "SuccessfulCreate",
                             "Created pod: " + (*result)->name());
    } else if (!first_error && !namespace_terminating(result.error())) {
      first_error = result.error();
      context_.events->event(owner, "Warning", "FailedCreate",
                             "Error creating: " + first_error->message);
    }
  }
  if (first_error) co_return *first_error;
  co_return Result<void>{};
}

Task<Result<void>> PodControl::remove(api::ObjectView owner, std::vector<PodPtr> pods,
                                      Outcome* outcome) const {
  if (pods.empty()) co_return Result<void>{};
  std::vector<Write> writes;
  for (const PodPtr& pod : pods) writes.push_back(delete_write(resources::kPods, *pod));
  const auto results = co_await write_in_batches(context_.client, std::move(writes));
  std::optional<Error> first_error;
  for (std::size_t i = 0; i < results.size(); ++i) {
    const std::string& pod = pods[i]->name();
    if (results[i]) {
      outcome->removed(*pods_, *pods[i].object());
      context_.events->event(owner, "Normal", "SuccessfulDelete", "Deleted pod: " + pod);
    } else if (results[i].error().code != Code::not_found && !first_error) {
      first_error = results[i].error();
      context_.events->event(owner, "Warning", "FailedDelete",
                             "Error deleting pod \"" + pod + "\": " + first_error->message);
    }
  }
  if (first_error) co_return *first_error;
  co_return Result<void>{};
}

}  // namespace skiff::controllers
