// skiff history --erase: removes a deleted Secret from the history, and says which copies remain.
#include "commands.hpp"
#include "erasure.hpp"
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::history {
namespace {

constexpr Duration kOtherServersTimeout = 15s;
constexpr Duration kOtherServersInterval = 250ms;

void print_remaining_copies(const ErasureStatus& status) {
  print_out("These may still have its values:\n");
  if (status.exists) print_out("  the current Secret of that name, and its history\n");
  print_out("  snapshots, saves and clones that were made while it existed\n");
  if (status.discarded_all) {
    print_out("  etcd's snapshots and write-ahead log, and its database until: etcdctl defrag\n");
  } else {
    if (status.replicated) {
      print_out("  the Raft log of each server, until newer writes have replaced it\n");
    }
    print_out("  databases that an upgrade, a restore or a repair has kept in a data directory\n");
  }
  print_out("  other objects, such as the Secrets of a Helm release, and logs\n");
}

}  // namespace

Task<Result<int>> run_erase(Session* s, HistoryOptions options) {
  SKIFF_CO_TRY(const auto names, co_await find_names(s, s->request.arguments));
  SKIFF_CO_TRY(const NamedResource named, single_name(names, false));
  if (!named.resource->is("", "secrets")) co_return bad_request("only a Secret can be erased");
  http::Query query;
  query.add("namespace", s->ns);
  query.add("name", named.name.value());
  if (options.assume_yes) query.add("discardAll", "true");
  const std::string path = fmt::format("{}?{}", kErasuresPath, query.to_string());
  ErasureStatus status;
  for (const TimePoint deadline = s->env.clock->now() + kOtherServersTimeout;;) {
    const auto response = co_await cmdutil::send_request(&s->client, http::Method::post, path);
    if (!response && response.error().code == Code::method_not_allowed)
      co_return bad_request("this server cannot erase Secrets; upgrade it, or use another one");
    if (!response) co_return response.error();
    SKIFF_CO_TRY(status, api::decode_record<ErasureStatus>(*response));
    if (status.pending_servers.empty() || s->env.clock->now() >= deadline) break;
    co_await s->env.clock->sleep_for(kOtherServersInterval);
  }
  print_out("{} erased from the history{}, up to its deletion at revision {}\n",
            shown_name(*named.resource, named.name.value()),
            status.pending_servers.empty() ? "" : " of some servers", status.revision);
  if (status.discarded_all) print_out("The history of all other objects is discarded too.\n");
  print_remaining_copies(status);
  if (status.pending_servers.empty()) co_return 0;
  co_return unavailable(fmt::format(
      "not yet erased on these servers: {}. Each does so once it runs, with a release after 0.2.0; "
      "repeat this command to check",
      join(status.pending_servers, ", ")));
}

}  // namespace skiff::history
