#include "pod_control.hpp"

#include "writes.hpp"

namespace skiff::controllers {

Task<Result<void>> PodControl::create(api::ObjectView owner, std::size_t count,
                                      std::function<Document<corev1::Pod>(std::size_t i)> build,
                                      Outcome* outcome) const {
  if (count == 0) co_return Result<void>{};
  Document<corev1::Pod> first = build(0);
  if (first->labels().empty()) co_return Error{Code::invalid, "unable to create pods, no labels"};
  const auto write = [&](std::size_t i) {
    return create_write(resources::kPods, i == 0 ? std::move(first) : build(i));
  };
  std::optional<Error> error;
  const auto report = [&](std::size_t, const Result<ObjectPtr>& created) {
    if (!created) {
      if (!error) error = created.error();
      return SlowStart::Next::stop;
    }
    outcome->wrote(*pods_, **created);
    context_.events->event(owner, "Normal", "SuccessfulCreate",
                           "Created pod: " + (*created)->name());
    return SlowStart::Next::proceed;
  };
  SlowStart batches(context_.client);
  co_await batches.create(count, write, report);
  if (!error || namespace_terminating(*error)) co_return Result<void>{};
  context_.events->event(owner, "Warning", "FailedCreate", "Error creating: " + error->message);
  co_return *error;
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
