// Connection setup shared by the commands that talk to a running server.
#pragma once

#include <memory>
#include <string>

#include "skiff/api/client/http_client.hpp"
#include "skiff/api/record.hpp"
#include "skiff/program/cmdutil/cluster_selector.hpp"

namespace skiff::cmdutil {

// Reads the credentials of the selected cluster. Fails with unavailable if there are none, or if it
// is a managed cluster that is stopped or paused.
Task<Result<client::ClusterAccess>> load_access(Env env, ClusterSelector selector);
// A client with those credentials. Like the next two, it sends no request.
Task<Result<std::shared_ptr<client::HttpClient>>> make_client(Env env, ClusterSelector selector);
// A client for the administrator of the server in `data_dir`; unavailable if it has never run.
Task<Result<std::shared_ptr<client::HttpClient>>> make_admin_client(Env env, std::string data_dir);
// A client for the selected cluster's server. Any address of the server will do.
Task<Result<std::shared_ptr<client::HttpClient>>> make_member_client(Env env,
                                                                     ClusterSelector selector);
// Parses a response of any size, or returns its status as an error.
Result<api::Value> json_of(const Result<http::ClientResponse>& response);
// Sends `body`, if any, as JSON, and parses the response. Waits for at most a minute.
Task<Result<api::Value>> send_request(client::HttpClient* client, http::Method method,
                                      std::string path, std::string body = "");
// Opens a response of any length. Another status than `expected` is returned as an error.
Task<Result<std::unique_ptr<http::ResponseStream>>> open_stream(client::HttpClient* client,
                                                                http::ClientRequest request,
                                                                int expected = 200);

// GETs `path` and parses the response.
Task<Result<api::Value>> get_json(client::HttpClient* client, std::string path,
                                  std::string accept = "application/json");
template <class T>
Task<Result<T>> get_record(client::HttpClient* client, std::string path) {
  SKIFF_CO_TRY(const api::Value document, co_await get_json(client, std::move(path)));
  co_return api::decode_record<T>(document);
}

}  // namespace skiff::cmdutil
