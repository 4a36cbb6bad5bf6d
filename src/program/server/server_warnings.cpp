#include "server_warnings.hpp"

#include <algorithm>

#include "skiff/lib/base/log.hpp"

namespace skiff::server {
namespace {

constexpr Duration kWarningsPeriod = 10s;

std::string warnings_key(const std::string& server) { return "/skiff/warnings/" + server; }

}  // namespace

Task<Result<void>> record_warnings(store::Store* store, std::string name,
                                   cmdutil::StatusWarnings warnings) {
  store::Op op;
  op.key = warnings_key(name);
  if (warnings.empty()) {
    op.type = store::Op::Type::erase;
  } else {
    op.value = api::record_json(warnings);
  }
  const Result<store::ItemPtr> recorded = store->get(op.key);
  if (recorded ? (*recorded)->value == op.value : warnings.empty()) co_return Result<void>();
  SKIFF_CO_CHECK(co_await store->commit_one(std::move(op)));
  co_return Result<void>();
}

Task<void> publish_warnings(Env env, store::Store* store, std::string name,
                            std::function<Task<cmdutil::StatusWarnings>()> current) {
  for (;;) {
    cmdutil::StatusWarnings warnings = co_await current();
    const Result<void> done = co_await record_warnings(store, name, std::move(warnings));
    if (!done) log::debug("server", "failed to record the warnings", {{"error", done.error()}});
    co_await env.clock->sleep_for(kWarningsPeriod);
  }
}

void add_recorded_warnings(const store::Store& store, const std::string& own_name,
                           cmdutil::ClusterStatus& status) {
  std::vector<std::string> members = status.absent_servers;
  for (const cmdutil::ServerStatus& server : status.servers) members.push_back(server.name);
  for (const std::string& name : members) {
    const Result<store::ItemPtr> record = store.get(warnings_key(name));
    if (!record || name == own_name) continue;
    const auto warnings = api::parse_record<cmdutil::StatusWarnings>((*record)->value);
    if (warnings) merge_warnings(status.warnings, *warnings);
  }
}

void merge_warnings(cmdutil::StatusWarnings& warnings, const cmdutil::StatusWarnings& more) {
  for (const cmdutil::StatusWarning& warning : more) {
    if (std::ranges::count(warnings, warning.what, &cmdutil::StatusWarning::what) == 0)
      warnings.push_back(warning);
  }
}

}  // namespace skiff::server
