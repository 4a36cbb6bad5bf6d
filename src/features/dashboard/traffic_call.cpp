#include "traffic_call.hpp"

#include "skiff/api/client/resource.hpp"
#include "skiff/api/record.hpp"
#include "skiff/api/views/networking.hpp"
#include "skiff/features/diagnostics/traffic.hpp"
#include "skiff/program/cmdutil/connection.hpp"

namespace skiff::dashboard {

Task<Result<api::Value>> check_traffic_view(Env env, client::HttpClient* client, std::string ns,
                                            std::int64_t revision) {
  using api::Value;
  SKIFF_CO_TRY(const auto workloads,
               co_await diagnostics::read_workloads(env, client, ns, revision));
  std::string path = client::path_of(client::ref_of<api::networkingv1::NetworkPolicy>().in(ns));
  diagnostics::TrafficReport report;
  if (revision == 0) {
    const Result<Value> listed = co_await cmdutil::get_json(client, "/api/v1/nodes");
    const Value nodes = listed ? *listed : Value();
    report = co_await diagnostics::check_traffic(env, client, ns, &workloads, &nodes,
                                                 diagnostics::ConnectTo::proxy_backends);
  } else {
    path += fmt::format("?resourceVersionMatch=Exact&resourceVersion={}", revision);
    report.untested.insert("connections at an earlier revision");
  }
  report.untested.insert(workloads.unreadable.begin(), workloads.unreadable.end());

  // Of several problems of one object, the last is shown.
  Value problems = Value::object();
  for (const auto& found :
       {diagnostics::diagnose(workloads, Value()), report.affected, report.problems}) {
    for (const diagnostics::WorkloadProblem& p : found) {
      problems.set(fmt::format("{}/{}/{}", p.resource, p.ns, p.name), p.what);
    }
  }
  // The page lists the policies too, and so reports a refusal.
  const Result<Value> policies = co_await cmdutil::get_json(client, path);
  Value links = Value::array();
  for (const auto& link :
       diagnostics::policy_links(policies ? *policies : Value(), workloads.pods)) {
    links.push_back(Value::object(
        {{"from", api::encode_record(link.from)}, {"to", api::encode_record(link.to)}}));
  }
  co_return Value::object({{"problems", std::move(problems)},
                           {"untested", api::encode_record(report.untested)},
                           {"links", std::move(links)}});
}

}  // namespace skiff::dashboard
