#include "common/plugin_watcher.hpp"

#include <sys/stat.h>

#include <filesystem>

#include "skiff/lib/base/log.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/message.hpp"
#include "skiff/lib/linux/directory_watcher.hpp"

namespace skiff::kubelet {
namespace {

namespace fs = std::filesystem;

constexpr Duration kListenDelay = 50ms;  // between bind and listen
constexpr Duration kRetry = 5s;
constexpr Duration kTimeout = 5s;

// Returns the sockets under the directory, each with an ID that changes if it is recreated.
std::map<std::string, std::string> sockets_in(const std::string& directory) {
  std::map<std::string, std::string> out;
  std::error_code ec;
  for (const auto& entry : fs::recursive_directory_iterator(directory, ec)) {
    struct stat info {};
    const std::string path = entry.path();
    const bool hidden = entry.path().filename().string().starts_with('.');
    if (hidden || ::lstat(path.c_str(), &info) != 0 || !S_ISSOCK(info.st_mode)) continue;
    out[path] = fmt::format("{}/{}.{}", info.st_ino, info.st_ctim.tv_sec, info.st_ctim.tv_nsec);
  }
  return out;
}

struct PluginInfo : Plugin {
  void proto_fields(grpc::Fields& f) { f(1, type)(2, name)(3, endpoint)(4, versions); }
};

struct RegistrationStatus {
  bool registered = false;
  std::string error;
  void proto_fields(grpc::Fields& f) { f(1, registered)(2, error); }
};

}  // namespace

Task<Result<void>> PluginWatcher::register_plugin(std::string socket, PluginEntry* known) {
  SKIFF_CO_TRY(
      const std::string response,
      co_await grpc::call(env_, socket, "/pluginregistration.Registration/GetInfo", "", kTimeout));
  SKIFF_CO_TRY(Plugin plugin, grpc::decode<PluginInfo>(response));
  if (plugin.endpoint.empty()) plugin.endpoint = socket;
  const auto handler = handlers_.find(plugin.type);
  Result<void> accepted = invalid("plugin type \"" + plugin.type + "\" is not supported");
  if (handler != handlers_.end()) {
    accepted = co_await handler->second.added(plugin);
  }
  const RegistrationStatus status{accepted.has_value(), accepted.error().message};
  const auto acknowledged =
      co_await grpc::call(env_, socket, "/pluginregistration.Registration/NotifyRegistrationStatus",
                          grpc::encode(status), kTimeout);
  if (!acknowledged) {
    if (!accepted) co_return accepted;
    // A plugin may wait for this call before it works, so the registration starts over.
    if (handler->second.removed) co_await handler->second.removed(plugin);
    co_return annotate(acknowledged.error(), "failed to send the registration status");
  }
  known->backoff.reset();
  known->retry_at = env_.clock->now() + kRetry;
  known->plugin = std::move(plugin);
  co_return accepted;
}

Task<TimePoint> PluginWatcher::reconcile() {
  const std::map<std::string, std::string> sockets =
      co_await env_.blocking->run([directory = directory_] { return sockets_in(directory); });
  for (auto it = known_.begin(); it != known_.end();) {
    const auto found = sockets.find(it->first);
    if (found != sockets.end() && found->second == it->second.identity) {
      ++it;
      continue;
    }
    const PluginEntry gone = it->second;
    it = known_.erase(it);
    if (!gone.registered || !handlers_.at(gone.plugin.type).removed) continue;
    co_await handlers_.at(gone.plugin.type).removed(gone.plugin);
  }
  TimePoint next = TimePoint::max();
  for (const auto& [socket, identity] : sockets) {
    PluginEntry& known = known_[socket];
    known.identity = identity;
    if (known.registered) continue;
    if (known.retry_at <= env_.clock->now()) {
      const Result<void> done = co_await register_plugin(socket, &known);
      known.registered = done.has_value();
      known.retry_at = std::max(known.retry_at, env_.clock->now() + known.backoff.next());
      if (!done) {
        log::warn("kubelet", "failed to register plugin; retrying",
                  {{"socket", socket}, {"error", done.error()}});
      }
    }
    if (!known.registered) next = std::min(next, known.retry_at);
  }
  co_return next;
}

Task<void> PluginWatcher::run() {
  std::error_code ec;
  fs::create_directories(directory_, ec);
  sys::DirectoryWatcher watcher(env_);
  const bool watched = watcher.watch({directory_});
  for (;;) {
    const TimePoint next = co_await reconcile();
    // Subdirectories are not watched, so poll periodically.
    const Duration maximum = watched ? Duration(1min) : kRetry;
    const Duration limit =
        std::clamp<Duration>(next - env_.clock->now(), Duration::zero(), maximum);
    co_await watcher.changed(limit);
    co_await env_.clock->sleep_for(kListenDelay);
  }
}

}  // namespace skiff::kubelet
