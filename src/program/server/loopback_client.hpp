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
  using Query = std::vector<std::pair<std::string, std::string>>;

  // Sends requests as `user` to `handler`, which must outlive this object.
  LoopbackClient(http::Handler& handler, std::string user, std::vector<std::string> groups);

  // GETs an unescaped path and parses the response. A non-2xx response becomes an Error.
  Task<Result<api::Value>> get(std::string path, Query query) const;
  // Sends `body` as JSON, which is also YAML.
  Task<Result<api::Value>> send(http::Method method, std::string path, Query query, api::Value body,
                                std::string content_type = "application/json") const;

  // Waits for a watch's first output and returns it as whole lines.
  Task<Result<std::string>> first_lines(std::string path, Query query) const;

 private:
  http::Request make_request(http::Method method, std::string path, Query query) const;

  http::Handler& handler_;
  std::shared_ptr<const http::ConnectionInfo> connection_;
};

}  // namespace skiff::server
