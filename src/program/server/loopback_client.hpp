// The loopback client: calls the API server in process, without a connection, TLS or credentials on
// disk. Requests are authorized as usual.
#pragma once

#include <string>
#include <vector>

#include "skiff/api/value.hpp"
#include "skiff/lib/http/server.hpp"

namespace skiff::server {

class LoopbackClient {
 public:
  // Sends requests as `user` to `handler`, which must outlive this object.
  LoopbackClient(http::Handler& handler, std::string user, std::vector<std::string> groups);

  // GETs an unescaped path and parses the response. A non-2xx response becomes an Error.
  Task<Result<api::Value>> get(std::string path,
                               std::vector<std::pair<std::string, std::string>> query) const;
  // The same for POST, PUT and DELETE.
  Task<Result<api::Value>> create(std::string path, api::Value document) const;
  Task<Result<api::Value>> update(std::string path, api::Value document) const;
  Task<Result<api::Value>> remove(std::string path, api::Value options) const;

  // Waits for a watch's first output and returns it as whole lines.
  Task<Result<std::string>> first_lines(
      std::string path, std::vector<std::pair<std::string, std::string>> query) const;

 private:
  http::Request complete_request(http::Request request, std::string path) const;
  Task<Result<api::Value>> send(http::Method method, std::string method_name, std::string path,
                                api::Value body) const;
  Task<Result<api::Value>> send_request(http::Request request, std::string path) const;

  http::Handler& handler_;
  std::shared_ptr<const http::ConnectionInfo> connection_;
};

}  // namespace skiff::server
