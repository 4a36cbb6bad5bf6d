// Implements Client over HTTPS, for the CLI, agent nodes and embedding programs.
#pragma once

#include <memory>
#include <string>
#include <string_view>

#include "skiff/api/client/client.hpp"
#include "skiff/lib/http/client.hpp"

namespace skiff::client {

// A cluster's address and credentials: one kubeconfig context, with referenced files loaded.
struct ClusterAccess {
  std::string server;  // "https://host:6443", with an optional path; no trailing slash
  std::string ns = "default";
  http::TlsClientOptions tls;
  std::string token;  // bearer token; "" for none
  std::string context;
  std::string proxy_url = "";  // may hold a password; "": the proxy of the environment, if any
};

// Reads the context `context` ("": current-context) of the kubeconfig at `path`. Certificates and
// keys may be inline or files, relative to the kubeconfig; a token or tokenFile works too. Users
// that need an exec or auth-provider plugin, or a password, are rejected with an explanatory error.
Task<Result<ClusterAccess>> load_kubeconfig(Env env, std::string path, std::string context = "");

// Converts a non-2xx response to an Error, using its Status body or else the HTTP status code.
Error error_from_response(int status, std::string_view body);
// Converts a Status document to an Error.
Error error_from_status(const Value& status);

// The URL path of a reference: "/apis/apps/v1/namespaces/default/deployments/web/scale".
std::string path_of(const Ref& ref);

class HttpClient final : public Client {
 public:
  HttpClient(Env env, ClusterAccess access, std::string user_agent = "skiff");
  ~HttpClient() override;

  Task<Result<ObjectPtr>> get(Ref ref) override;
  // Fills in apiVersion and kind of the items, which the server omits.
  Task<Result<List>> list(Ref ref, ListOptions options) override;
  Task<Result<std::unique_ptr<WatchStream>>> watch(Ref ref, ListOptions options) override;
  Task<Result<ObjectPtr>> create(Ref ref, Value object,
                                 WriteOptions options = WriteOptions()) override;
  Task<Result<ObjectPtr>> update(Ref ref, Value object,
                                 WriteOptions options = WriteOptions()) override;
  Task<Result<ObjectPtr>> patch(Ref ref, api::PatchType type, Value patch,
                                WriteOptions options = WriteOptions()) override;
  Task<Result<ObjectPtr>> remove(Ref ref, DeleteOptions options = DeleteOptions()) override;
  // Sends up to eight requests concurrently.
  Task<std::vector<Result<ObjectPtr>>> batch(std::vector<Write> writes) override;

  // Sends a raw request, for what Client does not cover: discovery, Tables, logs. `url` is a path
  // with query ("/api/v1/pods?limit=1"). Adds the credentials. An HTTP error status is returned as
  // a response, not an Error.
  Task<Result<http::ClientResponse>> request(http::ClientRequest request);
  Task<Result<std::unique_ptr<http::ResponseStream>>> stream(http::ClientRequest request);

  // Fails if the connection of any request so far was refused or cut; watches and the bodies of
  // streams do not count. For a command that continues after errors, and must fail at its end.
  Result<void> check_connection() const;

  const ClusterAccess& access() const noexcept;
  // New credentials for new connections, e.g. after a certificate was renewed. If the server
  // changes, watches and Client requests in progress fail with unavailable and are disconnected.
  Result<void> set_access(ClusterAccess access);

 private:
  struct State;
  std::unique_ptr<State> state_;
};

// The body of a DELETE request.
Value delete_body(const DeleteOptions& options);

}  // namespace skiff::client
