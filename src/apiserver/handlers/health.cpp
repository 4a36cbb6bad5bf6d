#include "handlers/health.hpp"

#include <fmt/format.h>

namespace skiff::apiserver {

std::vector<std::pair<std::string, Result<void>>> HealthHandler::run_checks(
    std::string_view kind) const {
  const bool live = kind == "livez";
  std::vector<std::pair<std::string, Result<void>>> results;
  results.emplace_back("ping", Result<void>());
  const auto failing = store_.failing();
  results.emplace_back("store", failing ? Result<void>(*failing) : Result<void>());
  if (!live) {
    results.emplace_back(
        "startup", ready_ ? Result<void>()
                          : Result<void>(Error{Code::unavailable, "not started, or stopping"}));
  }
  for (const HealthCheck& check : checks_) {
    if (!live || check.live) results.emplace_back(check.name, check.check());
  }
  return results;
}

std::string HealthHandler::slis() const {
  std::string out =
      "# HELP kubernetes_healthcheck 1 if the health check passes, else 0.\n"
      "# TYPE kubernetes_healthcheck gauge\n";
  for (const char* kind : {"healthz", "livez", "readyz"}) {
    for (const auto& [name, result] : run_checks(kind)) {
      out += fmt::format("kubernetes_healthcheck{{name=\"{}\",type=\"{}\"}} {}\n", name, kind,
                         result ? 1 : 0);
    }
  }
  return out;
}

http::Response HealthHandler::serve(const Context& c, std::string_view kind) const {
  auto results = run_checks(kind);
  // One check alone: /readyz/store. Existing probes know that one by upstream's name.
  std::string_view path = c.request.path;
  path.remove_prefix(1);
  if (const auto slash = path.find('/'); slash != std::string_view::npos) {
    std::string_view wanted = path.substr(slash + 1);
    if (wanted == "etcd" || wanted == "etcd-readiness") wanted = "store";
    std::erase_if(results, [&](const auto& r) { return !wanted.empty() && r.first != wanted; });
    if (results.empty()) return http::Response::text(404, "404 page not found\n");
  }
  const auto excluded = c.request.query.all("exclude");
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
  const std::string verdict = std::string(kind) + " check " + (ok ? "passed" : "failed") + "\n";
  if (!ok) return http::Response::text(500, text + verdict);
  return http::Response::text(200, c.request.query.has("verbose") ? text + verdict : "ok");
}

}  // namespace skiff::apiserver
