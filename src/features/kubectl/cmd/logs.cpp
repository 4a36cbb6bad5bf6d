// kubectl logs.
#include "skiff/lib/base/print.hpp"
#include "skiff/lib/base/terminal.hpp"
#include "streams.hpp"

namespace skiff::kubectl {
namespace {

using api::ObjectPtr;

std::string log_query(const Request& r, const std::string& container) {
  http::Query query;
  query.add("container", container);
  if (r.follow) query.add("follow", "true");
  if (r.previous) query.add("previous", "true");
  if (r.timestamps) query.add("timestamps", "true");
  const std::int64_t tail = r.tail.value_or(r.selector.empty() ? -1 : 10);
  if (tail >= 0) query.add("tailLines", fmt::to_string(tail));
  if (const std::string& time = r.options.since_time; !time.empty()) query.add("sinceTime", time);
  if (const auto bytes = r.options.limit_bytes; bytes != 0)
    query.add("limitBytes", fmt::to_string(bytes));
  if (r.since > Duration::zero()) {
    query.add("sinceSeconds",
              fmt::to_string(std::chrono::round<std::chrono::seconds>(*r.since).count()));
  }
  return "?" + query.to_string();
}

Result<void> check_log_flags(const Request& r) {
  const std::size_t count = r.arguments.size();
  if (count > 2 || (count == 0 && r.selector.empty())) {
    return bad_request("expected 'logs [-f] [-p] (POD | TYPE/NAME) [-c CONTAINER]'.");
  }
  if (count > 0 && !r.selector.empty())
    return bad_request("a pod name cannot be used with a selector");
  if (int{count == 2} + int{!r.container.empty()} + int{r.options.all_containers} > 1) {
    return bad_request("specify only one of CONTAINER, -c and --all-containers");
  }
  if (r.since > Duration::zero() && !r.options.since_time.empty())
    return bad_request("--since cannot be used with --since-time");
  if (r.since && *r.since < Duration::zero()) return bad_request("--since must be greater than 0");
  if (r.options.limit_bytes < 0) return bad_request("--limit-bytes must be greater than 0");
  if (r.tail && *r.tail < -1) return bad_request("--tail must be greater than or equal to -1");
  return {};
}

Task<Result<std::vector<PodPtr>>> find_logged_pods(Session* s) {
  std::vector<PodPtr> pods;
  if (!s->request.selector.empty()) {
    SKIFF_CO_TRY(const auto list, co_await s->client.list(client::resources::kPods.in(s->ns),
                                                          {.label_selector = s->request.selector}));
    for (const ObjectPtr& pod : list.items) pods.emplace_back(pod);
    if (pods.empty()) print_err("No resources found in {} namespace.\n", s->ns);
    co_return pods;
  }
  const Result<FoundPod> found = co_await find_pod(s, s->request.arguments[0]);
  if (!found && found.error().code == Code::not_found) {
    co_return bad_request(fmt::format("error from server (NotFound): {} in namespace \"{}\"",
                                      found.error().message, s->ns));
  }
  if (!found) co_return found.error();
  if (found->candidates > 1)
    print_err("Found {} pods, using pod/{}\n", found->candidates, found->pod->name());
  pods.push_back(found->pod);
  co_return pods;
}

// Writes whole lines, so that those of several logs do not mix.
class LogPrinter {
 public:
  explicit LogPrinter(std::string prefix) : prefix_(std::move(prefix)) {}
  LogPrinter(const LogPrinter&) = delete;
  LogPrinter& operator=(const LogPrinter&) = delete;
  ~LogPrinter() { write_unescaped(stdout, pending_); }

  Result<void> print(std::string_view bytes) {
    constexpr std::size_t kMaxPendingBytes = 1U << 20U;
    while (!bytes.empty()) {
      const std::size_t length = std::min(bytes.find('\n'), bytes.size() - 1) + 1;
      if (at_line_start_) pending_ += prefix_;
      pending_ += bytes.substr(0, length);
      at_line_start_ = pending_.ends_with('\n');
      bytes.remove_prefix(length);
    }
    const std::size_t ready =
        pending_.size() > kMaxPendingBytes ? pending_.size() : pending_.rfind('\n') + 1;
    write_unescaped(stdout, std::string_view(pending_).substr(0, ready));
    pending_.erase(0, ready);
    return flush_output();
  }

 private:
  std::string prefix_;
  std::string pending_;
  bool at_line_start_ = true;
};

// The first failure ends all logs.
Task<void> follow_log(Session* s, PodContainer source, TaskGroup* group, Result<void>* outcome) {
  const Result<void> result = co_await print_log(s, std::move(source));
  if (result || !*outcome) co_return;
  *outcome = result;
  group->cancel();
}

}  // namespace

Task<Result<void>> print_log(Session* s, PodContainer source) {
  const std::string path =
      client::path_of(source.pod_ref().sub("log")) + log_query(s->request, source.name);
  LogPrinter printer(s->request.options.prefix
                         ? fmt::format("[pod/{}/{}] ", source.pod->name(), source.name)
                         : "");
  co_return co_await stream_body(s, path,
                                 [&](std::string_view bytes) { return printer.print(bytes); });
}

Task<Result<int>> run_logs(Session* s) {
  Request& r = s->request;
  SKIFF_CO_CHECK(check_log_flags(r));
  if (r.arguments.size() == 2) r.container = r.arguments[1];
  SKIFF_CO_TRY(const auto pods, co_await find_logged_pods(s));
  std::vector<PodContainer> sources;
  for (const PodPtr& pod : pods) {
    if (r.options.all_containers) {
      for (const auto container : all_containers_of(*pod))
        sources.push_back({pod, container.name()});
    } else {
      SKIFF_CO_TRY(PodContainer chosen, choose_container(r, pod));
      sources.push_back(std::move(chosen));
    }
  }
  if (!r.follow || sources.size() < 2) {
    for (const PodContainer& source : sources) SKIFF_CO_CHECK(co_await print_log(s, source));
    co_return 0;
  }
  if (sources.size() > r.options.max_log_requests) {
    co_return bad_request(
        fmt::format("failed to follow {} logs: the limit is {}; raise it with --max-log-requests",
                    sources.size(), r.options.max_log_requests));
  }
  Result<void> outcome;
  TaskGroup group(s->env.executor);
  for (const PodContainer& source : sources)
    group.spawn("log", follow_log(s, source, &group, &outcome));
  co_await group.join();
  SKIFF_CO_CHECK(outcome);
  co_return 0;
}

}  // namespace skiff::kubectl
