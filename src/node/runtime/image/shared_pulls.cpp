// The pulls of an image store, each of which serves all identical requests.
#include <fmt/format.h>

#include "image/state.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/scope_exit.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime {

Task<Result<Image>> ImageStore::State::pull_and_add(std::shared_ptr<Pull> pull, Keyring keyring) {
  auto fetching = local_node.host_socket.empty() ? pull_with_mirrors(pull, std::move(keyring))
                                                 : pull_on_host(pull, std::move(keyring));
  SKIFF_CO_TRY(FetchedImage fetched, co_await std::move(fetching));
  fetched.image.pulled_for = pull->ns;
  co_return annotate(co_await add_image(std::move(fetched.image)),
                     fmt::format("failed to pull and unpack image \"{}\"", pull->progress.ref));
}

Task<void> ImageStore::State::run_pull(std::string key, Keyring keyring) {
  const auto self = shared_from_this();
  const auto pull = pulls.at(key);
  const ScopeExit notify_waiters([&] {
    if (!pull->result) pull->result = Error{Code::canceled, "the pull was cancelled"};
    pulls.erase(key);
    pull->done.notify_all();
  });
  const auto start_time = env.clock->now();
  auto result = co_await pull_and_add(pull, keyring);
  // A new caller may have come while the downloads were ending.
  while (!result && std::exchange(pull->interrupted, false) && pull->callers > 0)
    result = co_await pull_and_add(pull, keyring);
  if (result) {
    const auto took = std::chrono::duration<double>(env.clock->now() - start_time).count();
    log::info("runtime", "pulled image",
              {{"image", pull->progress.ref}, {"id", result->id}, {"seconds", took}});
  } else if (Error error = result.error(); !pull->resolved && error.code != Code::invalid) {
    if (error.reason != kRegistryCertificate) error.reason = kUnresolvedName;
    result = std::move(error);
  }
  pull->result = std::move(result);
}

Task<Result<Image>> ImageStore::pull(std::string ref, Keyring keyring, LayerCheck check,
                                     std::string ns) {
  const auto state = state_;
  if (const auto* builtin = state->builtin_tag(ref); builtin != nullptr) {
    const std::string tag = *builtin;
    co_return co_await state->builtin_image(tag);
  }
  const std::string key =
      fmt::format("{} {} {}", ref, keyring.fingerprint(), static_cast<int>(check));
  const auto [entry, is_new] = state->pulls.try_emplace(key);
  if (is_new) entry->second = std::make_shared<State::Pull>(state->env.executor);
  const std::shared_ptr<State::Pull> pull = entry->second;
  const State::Caller caller(pull);
  if (is_new) {
    pull->progress.ref = ref;
    pull->check = check;
    pull->ns = std::move(ns);
    // The pull may finish, and be removed from `pulls`, before spawn() returns.
    state->group.spawn("image pull", state->run_pull(key, std::move(keyring)));
  }
  while (!pull->result) co_await pull->done.wait();
  co_return *pull->result;
}

PullProgress ImageStore::State::progress_of(const Pull& pull) const {
  PullProgress progress = pull.progress;
  for (const auto& [digest, bytes] : received) {
    if (pull.awaited.contains(digest)) progress.done += bytes;
  }
  return progress;
}

std::vector<PullProgress> ImageStore::pulls() const {
  std::vector<PullProgress> out;
  for (const auto& [key, pull] : state_->pulls) out.push_back(state_->progress_of(*pull));
  return out;
}

}  // namespace skiff::runtime
