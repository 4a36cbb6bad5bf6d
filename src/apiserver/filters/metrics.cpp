#include "filters/metrics.hpp"

namespace skiff::apiserver {
namespace {

// Uses upstream's verb labels, so that existing dashboards and alerts work.
std::string measured_verb(const std::string& verb) {
  if (verb == "create") return "POST";
  if (verb == "update") return "PUT";
  std::string out = verb;
  if (verb != "other") std::ranges::transform(out, out.begin(), ::toupper);
  return out;
}

}  // namespace

RequestMetrics::RequestMetrics(Env env) : env_(env) {
  if (!env_.metrics) return;
  long_running_ =
      &env_.metrics->gauge("apiserver_longrunning_requests", "Open watches and log streams.");
}

// Looked for in the registry by its labels only once.
void RequestMetrics::record(const Context& c, int status, TimePoint begin) {
  if (!env_.metrics) return;
  const Duration took = env_.clock->now() - begin;
  // Clients can invent methods, so unknown ones share a label to bound cardinality.
  static const std::string kOther = "other";
  const std::string& verb = c.request.method == http::Method::other ? kOther : c.info.verb;
  Series& m = by_verb_[verb];
  if (m.durations == nullptr) {
    m.durations = &env_.metrics->histogram(
        "apiserver_request_duration_seconds", "Request latency in seconds, excluding watches.",
        {0.0005, 0.001, 0.002, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10}, {"verb"},
        {measured_verb(verb)});
  }
  m.durations->observe(std::chrono::duration<double>(took).count());
  metrics::Counter*& counter = m.requests[status];
  if (counter == nullptr) {
    counter =
        &env_.metrics->counter("apiserver_request_total", "Requests by verb and status code.",
                               {"verb", "code"}, {measured_verb(verb), std::to_string(status)});
  }
  counter->add();
}

}  // namespace skiff::apiserver
