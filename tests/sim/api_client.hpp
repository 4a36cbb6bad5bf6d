// A simulated client of the Kubernetes API. It sends each request to a random server.
#pragma once

#include "api_history.hpp"
#include "client.hpp"

namespace skiff::sim {

class ApiClient {
 public:
  ApiClient(ClientContext& context, ApiHistory& history, int host);
  Task<void> run();

 private:
  // The status is 0 if there was no response.
  Task<Response> send(ApiRequest request);
  Task<void> send_and_discard(ApiRequest request);
  // Sends the requests at the same time.
  Task<void> send_all(std::vector<ApiRequest> requests);

  ApiCall choose_call();
  Task<void> use_config_maps();
  void read_response(ApiCall& call, const std::string& body);
  Task<void> compete_for_quota();
  Task<void> compete_for_evictions();

  ClientContext& context_;
  ApiHistory& history_;
  int host_;
  Rng rng_;
  Client caller_;
  std::string name_ = "c0";                      // of the last ConfigMap that it used
  std::map<std::string, store::Revision> seen_;  // the last version of each ConfigMap
  store::Revision watched_ = 0;                  // 0: it has to list
  int rounds_ = 0;
};

}  // namespace skiff::sim
