// Proxies requests to aggregated API servers with the caller's identity, which they trust because
// of the front proxy client certificate ("Configure the Aggregation Layer").
#pragma once

#include "aggregator/remote_discovery.hpp"
#include "request/context.hpp"
#include "request/metrics.hpp"

namespace skiff::apiserver {

class AggregatorProxy {
 public:
  AggregatorProxy(Env env, Aggregator& aggregator, const RemoteDiscovery& discovery,
                  FlowControl& flow_control, RequestMetrics& metrics)
      : env_(env),
        aggregator_(aggregator),
        discovery_(discovery),
        flow_control_(flow_control),
        metrics_(metrics) {}

  // Returns the aggregated APIService for the request, or null if it is served locally.
  ApiServicePtr find_service(const RequestInfo& info);
  Task<void> serve(std::unique_ptr<Context> c, http::Exchange* exchange, ApiServicePtr service);

 private:
  Task<Result<void>> delegate(std::unique_ptr<Context>* context, http::Exchange* exchange,
                              ApiServicePtr service);

  Env env_;
  Aggregator& aggregator_;
  const RemoteDiscovery& discovery_;
  FlowControl& flow_control_;
  RequestMetrics& metrics_;
};

}  // namespace skiff::apiserver
