#include "skiff/program/joining/readiness.hpp"

#include "skiff/api/views/discovery.hpp"
#include "skiff/lib/base/ip_address.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/http/proxy.hpp"

namespace skiff::joining {
namespace {

Readiness readiness_of(const Result<http::ClientResponse>& response) {
  using enum Readiness::State;
  if (!response) return {unreachable, "not responding: " + response.error().message};
  if (response->status == 200) return {ready, ""};
  constexpr std::string_view kFailed = "[-]";
  std::vector<std::string> failures;
  for (const std::string_view line : split(response->body, '\n')) {
    if (line.starts_with(kFailed)) failures.emplace_back(line.substr(kFailed.size()));
  }
  if (failures.empty()) failures.push_back(fmt::format("HTTP status {}", response->status));
  return {not_ready, "not ready: " + join(failures, "; ")};
}

struct ProbeRound {
  http::Client* client;
  std::vector<std::string> servers;
  ReadinessQuery query;
  std::vector<Readiness> results;
  std::size_t pending;
  Signal never;
};

// Returns only if this result ends the round, which cancels the other probes.
Task<void> probe_one(ProbeRound* round, std::size_t index) {
  http::ClientRequest request;
  request.url = round->servers[index] + "/readyz";
  if (!round->query.components) request.url += "?exclude=components";
  if (round->query.through_proxy) http::allow_proxy(request);
  request.timeout = kReadinessTimeout;
  request.max_body = 16 * 1024;
  const auto response = co_await round->client->request(std::move(request));
  round->results[index] = readiness_of(response);
  if (--round->pending == 0) co_return;
  if (round->query.first_ready && round->results[index].ready()) co_return;
  co_await round->never.wait();
}

Task<void> probe_from(ProbeRound* round, std::size_t index) {
  if (index + 1 == round->servers.size()) return probe_one(round, index);
  return race(probe_one(round, index), probe_from(round, index + 1));
}

}  // namespace

std::vector<std::string> endpoint_urls(const api::Object& slice) {
  const api::discoveryv1::EndpointSlice view(slice.root());
  std::vector<std::string> out;
  for (const auto port : view.ports()) {
    for (const auto endpoint : view.endpoints()) {
      for (const auto& a : endpoint.addresses()) {
        out.push_back("https://" + join_host_port(a, port.port()));
      }
    }
  }
  return out;
}

Task<std::vector<Readiness>> probe_servers(http::Client* client, std::vector<std::string> servers,
                                           ReadinessQuery query) {
  const std::size_t count = servers.size();
  const Executor executor = co_await asio::this_coro::executor;
  ProbeRound round{client, std::move(servers), query, {}, count, Signal(executor)};
  round.results.resize(count);
  if (count > 0) co_await probe_from(&round, 0);
  co_return std::move(round.results);
}

}  // namespace skiff::joining
