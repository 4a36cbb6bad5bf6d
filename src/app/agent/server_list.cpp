#include "agent/server_list.hpp"

#include <algorithm>
#include <sstream>

#include "agent/identity.hpp"
#include "cluster/join.hpp"
#include "process/start_error.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/log.hpp"
#include "skiff/base/seconds.hpp"
#include "skiff/http/proxy.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::app {
namespace {

constexpr Duration kCheck = 10s;  // health check interval for the current server
constexpr Duration kRetry = 2s;   // while none does
constexpr Duration kResponseTimeout = 3s;
constexpr Duration kDiscoveryPeriod = 5min;

const client::Ref kSlices{"discovery.k8s.io", "v1", "endpointslices"};

std::vector<std::string> urls_in(const api::Object& slice) {
  const auto ports = slice["ports"].items();
  const std::int64_t port = ports.empty() ? 6443 : ports.front()["port"].as_int(6443);
  std::vector<std::string> out;
  for (const api::Value& endpoint : slice["endpoints"].items()) {
    for (const api::Value& address : endpoint["addresses"].items()) {
      const std::string& a = address.as_string();
      const std::string host = a.find(':') == std::string::npos ? a : "[" + a + "]";
      out.push_back("https://" + host + ":" + std::to_string(port));
    }
  }
  return out;
}

}  // namespace

ServerList::ServerList(Env env, OffsetClock& clock, std::vector<std::string> given,
                       std::string file)
    : env_(env),
      clock_(clock),
      given_(std::move(given)),
      file_(std::move(file)),
      current_(given_.front()) {
  std::vector<std::string> listed;
  const auto text = files::read(file_);
  std::istringstream lines(text ? *text : std::string());
  for (std::string line; std::getline(lines, line);) listed.push_back(line);
  merge(listed);
}

void ServerList::merge(const std::vector<std::string>& listed) {
  all_ = given_;
  for (const std::string& url : listed) {
    const bool known = std::find(all_.begin(), all_.end(), url) != all_.end();
    if (!known && http::Url::parse(url)) all_.push_back(url);
  }
}

void ServerList::sync_clock(const api::Value& words) {
  const auto theirs = parse_clamped_time(words["time"].as_string());
  if (!theirs) return;
  const WallTime before = clock_.wall();
  const bool wrong = clock_.observe_time(*theirs, kMaxClockSkew);
  const bool jumped = std::chrono::abs(clock_.wall() - before) > kMaxClockSkew;
  if (!jumped) return;
  if (wrong) {
    log::warn("app", "clock skew detected; using the cluster's time",
              {{"local_time", format_time(before)}, {"cluster_time", format_time(*theirs)}});
  }
  if (callbacks_.time_set) callbacks_.time_set();
}

Task<Result<api::Value>> ServerList::handshake(std::string cluster_id, JoinWait* wait) {
  bool warned = false;
  for (;;) {
    for (const std::string& url : std::vector<std::string>(all_)) {
      auto words = co_await request_ca(env_, url, cluster_id);
      if (words) {
        current_ = url;
        sync_clock(*words);
        co_return words;
      }
      if (!is_transient(words.error())) co_return words;
      if (wait != nullptr) wait->report_unreachable(url, words.error());
      if (!warned) log::warn("app", "waiting for the server", {{"error", words.error()}});
    }
    warned = true;
    co_await clock_.sleep_for(kRetry);
  }
}

Task<Result<void>> ServerList::fetch_time(http::Client* http, std::string url) {
  http::ClientRequest request;
  http::allow_proxy(request);
  request.url = url + "/skiff/v1/ca";
  request.timeout = kResponseTimeout;
  SKIFF_CO_TRY(const auto response, co_await http->request(std::move(request)));
  const auto words = api::parse_json(response.body);
  if (response.status != 200 || !words) {
    co_return Error{Code::unavailable, "HTTP status " + std::to_string(response.status)};
  }
  sync_clock(*words);
  served_ca_pem_ = (*words)["ca"].as_string();
  co_return Result<void>();
}

// A wrong clock makes every certificate invalid. request_ca() then still gets an authenticated
// time.
Task<Result<void>> ServerList::check(http::Client* http, std::string url, std::string cluster_id) {
  const Result<void> requested = co_await fetch_time(http, url);
  if (requested || requested.error().code != Code::unauthorized) co_return requested;
  auto pending_call = request_ca(env_, url, cluster_id);
  const auto words = co_await with_timeout(clock_, kResponseTimeout, std::string("waiting"),
                                           std::move(pending_call));
  if (!words) co_return words.error();
  sync_clock(*words);
  co_return co_await fetch_time(http, url);
}

Task<bool> ServerList::fail_over(http::Client* http, std::string cluster_id) {
  for (const std::string& url : std::vector<std::string>(all_)) {
    if (url == current_) continue;
    const Result<void> responses = co_await check(http, url, cluster_id);
    if (!responses) continue;
    log::info("app", "switched to another server", {{"server", url}, {"previous", current_}});
    current_ = url;
    if (callbacks_.moved) callbacks_.moved();
    co_return true;
  }
  co_return false;
}

Task<void> ServerList::learn(client::Client* client) {
  const client::Ref ref = kSlices.at("default", "kubernetes");
  const auto slice = co_await client->get(ref);
  if (!slice) co_return;
  const std::vector<std::string> before = all_;
  const std::vector<std::string> listed = urls_in(**slice);
  merge(listed);
  if (all_ == before) co_return;
  std::string text;
  for (const std::string& url : listed) text += url + "\n";
  auto write = [file = file_, text] { return files::write_private(file, text); };
  const Result<void> written = co_await env_.blocking->run(std::move(write));
  if (!written) log::warn("app", "failed to save the server list", {{"error", written.error()}});
  if (callbacks_.learned) callbacks_.learned();
}

Task<void> ServerList::follow(std::string ca_pem, client::Client* client, Callbacks callbacks) {
  callbacks_ = std::move(callbacks);
  const auto ca = pki::Certificate::from_pem(ca_pem);
  std::string cluster_id = ca ? ca->fingerprint() : "";
  http::ClientOptions options;
  options.tls.ca_pem = ca_pem;
  options.tls.server_name = kServerName;
  options.connect_timeout = kResponseTimeout;
  http::Client http(env_, options);
  TimePoint learn_at{};
  for (;;) {
    const Result<void> responses = co_await check(&http, current_, cluster_id);
    if (!responses) log::debug("app", "server health check failed", {{"error", responses.error()}});
    const bool reached = responses || co_await fail_over(&http, cluster_id);
    if (reached && served_ca_pem_ != options.tls.ca_pem) {
      const auto signer = pki::Certificate::from_pem(served_ca_pem_);
      http::TlsClientOptions tls = options.tls;
      tls.ca_pem = served_ca_pem_;
      if (signer && http.set_tls(tls)) {
        options.tls = std::move(tls);
        cluster_id = signer->fingerprint();
        if (callbacks_.ca_changed) callbacks_.ca_changed(options.tls.ca_pem);
      }
    }
    if (reached && clock_.now() >= learn_at) {
      co_await learn(client);
      learn_at = clock_.now() + kDiscoveryPeriod;
    }
    co_await clock_.sleep_for(reached ? kCheck : kRetry);
  }
}

}  // namespace skiff::app
