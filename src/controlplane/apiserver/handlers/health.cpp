#include "handlers/health.hpp"

#include <fmt/format.h>

#include "skiff/controlplane/apiserver/apiserver.hpp"

namespace skiff::apiserver {

Task<Result<void>> check_consistent_read(Clock* clock, store::Store* store) {
  if (const auto failing = store->append_error()) co_return *failing;
  SKIFF_CO_CHECK(
      co_await with_timeout(*clock, kReadyCheckTimeout, "consistent read", store->barrier()));
  co_return Result<void>();
}

// Anyone may request /readyz. Concurrent requests share one read, so that they cannot fill the
// queue to the leader.
Task<void> HealthHandler::read_store() {
  const std::uint64_t before = reads_;
  const auto lock = co_await reading_.lock();
  if (reads_ != before) co_return;
  const Result<void> read = co_await check_consistent_read(clock_, &store_);
  if (last_read_ && !read) log::warn("apiserver", "not ready", {{"error", read.error()}});
  last_read_ = read;
  ++reads_;
}

std::vector<std::pair<std::string, Result<void>>> HealthHandler::run_checks(
    std::string_view endpoint) const {
  const bool live = endpoint == "livez";
  std::vector<std::pair<std::string, Result<void>>> results;
  results.emplace_back("ping", Result<void>());
  const auto failing = store_.append_error();
  // A restart does not help a server that has lost contact with the others.
  const Result<void> read = live ? Result<void>() : last_read_;
  results.emplace_back("store", failing ? Result<void>(*failing) : read);
  if (!live) {
    results.emplace_back(
        "startup", ready_ ? Result<void>() : Result<void>(unavailable("not started, or stopping")));
  }
  for (const HealthCheck& check : checks_) {
    if (!live || check.live) results.emplace_back(check.name, check.check());
  }
  return results;
}

Task<std::string> HealthHandler::slis() {
  co_await read_store();
  std::string out =
      "# HELP kubernetes_healthcheck 1 if the health check passes, else 0.\n"
      "# TYPE kubernetes_healthcheck gauge\n";
  for (const char* endpoint : {"healthz", "livez", "readyz"}) {
    for (const auto& [name, result] : run_checks(endpoint)) {
      out += fmt::format("kubernetes_healthcheck{{name=\"{}\",type=\"{}\"}} {}\n", name, endpoint,
                         result ? 1 : 0);
    }
  }
  co_return out;
}

Task<http::Response> HealthHandler::serve(const Context* c, std::string_view endpoint) {
  if (endpoint != "livez") co_await read_store();
  auto results = run_checks(endpoint);
  // One check alone: /readyz/store. Existing probes know that one by upstream's name.
  std::string_view path = c->request.path;
  path.remove_prefix(1);
  if (const auto slash = path.find('/'); slash != std::string_view::npos) {
    std::string_view wanted = path.substr(slash + 1);
    if (wanted == "etcd" || wanted == "etcd-readiness") wanted = "store";
    std::erase_if(results, [&](const auto& r) { return !wanted.empty() && r.first != wanted; });
    if (results.empty()) co_return http::Response::text(404, "404 page not found\n");
  }
  const auto excluded = c->request.query.all("exclude");
  std::string text;
  bool ok = true;
  for (const auto& [name, result] : results) {
    if (std::find(excluded.begin(), excluded.end(), name) != excluded.end()) {
      text += "[+]" + name + " excluded: ok\n";
    } else if (result) {
      text += "[+]" + name + " ok\n";
    } else {
      text += "[-]" + name + " failed: " + result.error().message + "\n";
      ok = false;
    }
  }
  const std::string summary = std::string(endpoint) + " check " + (ok ? "passed" : "failed") + "\n";
  if (!ok) co_return http::Response::text(500, text + summary);
  co_return http::Response::text(200, c->request.query.has("verbose") ? text + summary : "ok");
}

}  // namespace skiff::apiserver
