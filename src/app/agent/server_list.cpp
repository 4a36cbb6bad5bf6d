#include "agent/server_list.hpp"

#include <algorithm>
#include <sstream>

#include "agent/identity.hpp"
#include "cluster/join.hpp"
#include "skiff/base/files.hpp"
#include "skiff/base/log.hpp"
#include "skiff/pki/certificate.hpp"

namespace skiff::app {
namespace {

constexpr Duration kCheck = 10s;  // whether the server in use still answers
constexpr Duration kRetry = 2s;   // while none does
constexpr Duration kAnswer = 3s;
constexpr Duration kLearn = 5min;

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

AgentServers::AgentServers(Env env, SteeredClock& clock, std::vector<std::string> given,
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

void AgentServers::merge(const std::vector<std::string>& listed) {
  all_ = given_;
  for (const std::string& url : listed) {
    const bool known = std::find(all_.begin(), all_.end(), url) != all_.end();
    if (!known && http::Url::parse(url)) all_.push_back(url);
  }
}

void AgentServers::take_time(const api::Value& words) {
  const auto theirs = parse_time(words["time"].as_string());
  if (!theirs) return;
  const WallTime before = clock_.wall();
  const bool wrong = clock_.hear(*theirs, kMaxClockSkew);
  const bool jumped = std::chrono::abs(clock_.wall() - before) > kMaxClockSkew;
  if (!jumped) return;
  if (wrong) {
    log::warn("app", "clock skew detected; using the cluster's time",
              {{"local_time", format_time(before)}, {"cluster_time", format_time(*theirs)}});
  }
  if (callbacks_.time_set) callbacks_.time_set();
}

Task<Result<api::Value>> AgentServers::first_words(std::string cluster_id) {
  bool told = false;
  for (;;) {
    for (const std::string& url : std::vector<std::string>(all_)) {
      auto words = co_await ask_authority(env_, url, cluster_id);
      if (words) {
        current_ = url;
        take_time(*words);
        co_return words;
      }
      const Code code = words.error().code;
      const bool passing =
          code == Code::unavailable || code == Code::timeout || code == Code::too_many_requests;
      if (!passing) co_return words;
      if (!told) log::warn("app", "waiting for the server", {{"error", words.error()}});
    }
    told = true;
    co_await clock_.sleep_for(kRetry);
  }
}

Task<Result<void>> AgentServers::ask_time(http::Client* http, std::string url) {
  http::ClientRequest request;
  request.url = url + "/skiff/v1/ca";
  request.timeout = kAnswer;
  SKIFF_CO_TRY(const auto answer, co_await http->request(std::move(request)));
  const auto words = api::parse_json(answer.body);
  if (answer.status != 200 || !words) {
    co_return Error{Code::unavailable, "HTTP status " + std::to_string(answer.status)};
  }
  take_time(*words);
  co_return Result<void>();
}

// With a wrong clock no certificate is good: the time is asked for without trust then, and believed
// when the server's certificate is good at that time. So whoever has a server's old key, and
// nobody else, could set this clock back.
Task<Result<void>> AgentServers::check(http::Client* http, std::string url,
                                       std::string cluster_id) {
  const Result<void> asked = co_await ask_time(http, url);
  if (asked || asked.error().code != Code::unauthorized) co_return asked;
  auto asking = ask_authority(env_, url, cluster_id);
  const auto words =
      co_await with_timeout(clock_, kAnswer, std::string("waiting"), std::move(asking));
  if (!words) co_return words.error();
  take_time(*words);
  co_return co_await ask_time(http, url);
}

Task<bool> AgentServers::move_on(http::Client* http, std::string cluster_id) {
  for (const std::string& url : std::vector<std::string>(all_)) {
    if (url == current_) continue;
    const Result<void> answers = co_await check(http, url, cluster_id);
    if (!answers) continue;
    log::info("app", "switched to another server", {{"server", url}, {"previous", current_}});
    current_ = url;
    if (callbacks_.moved) callbacks_.moved();
    co_return true;
  }
  co_return false;
}

Task<void> AgentServers::learn(client::Client* client) {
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

Task<void> AgentServers::follow(std::string ca_pem, client::Client* client, Callbacks callbacks) {
  callbacks_ = std::move(callbacks);
  const auto authority = pki::Certificate::from_pem(ca_pem);
  const std::string cluster_id = authority ? authority->fingerprint() : "";
  http::ClientOptions options;
  options.tls.ca_pem = ca_pem;
  options.tls.server_name = kServerName;
  options.connect_timeout = kAnswer;
  http::Client http(env_, std::move(options));
  TimePoint learn_at{};
  for (;;) {
    const Result<void> answers = co_await check(&http, current_, cluster_id);
    if (!answers) log::debug("app", "server health check failed", {{"error", answers.error()}});
    const bool reached = answers || co_await move_on(&http, cluster_id);
    if (reached && clock_.now() >= learn_at) {
      co_await learn(client);
      learn_at = clock_.now() + kLearn;
    }
    co_await clock_.sleep_for(reached ? kCheck : kRetry);
  }
}

}  // namespace skiff::app
