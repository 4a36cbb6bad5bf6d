// Request metrics (upstream: MonitorRequest, RecordLongRunning).
#pragma once

#include <map>
#include <string>

#include "request/context.hpp"
#include "skiff/controlplane/registry/catalog.hpp"
#include "skiff/lib/base/metrics.hpp"

namespace skiff::apiserver {

// Counts a stream while it lasts.
class InFlightGuard {
 public:
  explicit InFlightGuard(metrics::Gauge* gauge) : gauge_(gauge) {
    if (gauge_) gauge_->add(1);
  }
  InFlightGuard(const InFlightGuard&) = delete;
  InFlightGuard& operator=(const InFlightGuard&) = delete;
  ~InFlightGuard() {
    if (gauge_) gauge_->add(-1);
  }

 private:
  metrics::Gauge* gauge_;
};

// Records nothing if env.metrics is null.
class RequestMetrics {
 public:
  RequestMetrics(Env env, registry::Catalog& catalog);

  // Records a response and the time since `begin`.
  void record(const Context& c, int status, TimePoint begin);
  // Records a request that was refused before it reached a handler or an aggregated server. As
  // upstream, it is not counted in apiserver_request_total.
  void record_termination(int status);
  InFlightGuard record_long_running() { return InFlightGuard(long_running_); }
  // Removes the series of the resources that are no longer served.
  void forget_deleted_resources();

 private:
  struct Series {
    metrics::Histogram* durations = nullptr;
    metrics::Histogram* sli_durations = nullptr;
    metrics::LabelValues labels;
    bool is_custom = false;
    std::map<int, metrics::Counter*> requests;  // by status
  };
  Series& series_of(const Context& c, bool with_resource);

  Env env_;
  registry::Catalog& catalog_;
  std::uint64_t catalog_generation_ = 0;  // when series were last removed
  std::map<std::string, Series> series_;  // by label values
  std::string key_;                       // reused, to avoid an allocation for each request
  metrics::Histogram* certificate_expiry_ = nullptr;
  metrics::Gauge* long_running_ = nullptr;
};

}  // namespace skiff::apiserver
