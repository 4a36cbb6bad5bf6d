#include "skiff/api/controller/controller.hpp"

namespace skiff::controllers {

using client::Informer;
using client::Ref;

void LoopController::start(TaskGroup& group) {
  client::run_reconciler(context_.env, group, *this, *context_.informers);
}

void LoopController::watch(client::WorkQueue& queue) {
  SKIFF_ENSURE(queue_ == nullptr, "a controller was started twice");
  queue_ = &queue;
  for (const auto& declaration : std::exchange(declarations_, {})) declaration();
}

void LoopController::at_start(std::function<void()> declaration) {
  if (queue_ != nullptr) return declaration();
  declarations_.push_back(std::move(declaration));
}

void LoopController::enqueue(api::NamespacedName key, Duration delay) {
  if (key.name.empty()) return;
  if (queue_ != nullptr) return queue_->add_after(std::move(key), delay);
  at_start([this, key, delay] { enqueue(key, delay); });
}

Informer& LoopController::informer(const Ref& ref, std::string field_selector) const {
  return context_.informers->get(ref, {.field_selector = std::move(field_selector)});
}

}  // namespace skiff::controllers
