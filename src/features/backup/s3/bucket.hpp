// An S3 client for Amazon S3, MinIO, Ceph and compatible stores, using AWS Signature Version 4.
// Uploads are multipart and downloads are streamed, so only one part is in memory at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "s3/roles.hpp"
#include "s3/settings.hpp"
#include "skiff/lib/http/client.hpp"

namespace skiff::s3 {

struct Object {
  std::string key;
  std::uint64_t size = 0;
};

// The body of a request, and its digests.
struct Payload {
  explicit Payload(std::string content = "");  // takes tens of milliseconds for a part
  std::string bytes;
  std::string sha256;  // in hex
  std::string md5;     // in base64
};

// Use only on the event loop; must outlive its calls. Connection failures and retryable responses
// are retried with backoff for about a minute, or for half an hour once a transfer is under way.
// Errors include a remedy: unauthorized or forbidden (credentials), not_found (bucket or key),
// unavailable (retries exhausted), invalid (malformed response).
class Bucket {
 public:
  // complete() must have been called on `settings`.
  Bucket(Env env, std::string name, Settings settings);

  // Every object whose key begins with `prefix`, in the order of their keys.
  Task<Result<std::vector<Object>>> list(std::string prefix);
  // Uploads `file` to `key`. The object becomes visible only when complete. An upload that fails
  // or is cancelled is aborted.
  Task<Result<void>> put(std::string key, std::string file);
  // The same for a stream. `read` blocks, and returns fewer bytes only at the end.
  using Read = std::function<Result<std::string>(std::size_t bytes)>;
  Task<Result<void>> put_stream(std::string key, Read read);
  // Passes each byte of the object once to `write`, which blocks.
  using Write = std::function<Result<void>(std::string_view bytes)>;
  Task<Result<void>> get(std::string key, Write write);
  // Succeeds if the object does not exist.
  Task<Result<void>> remove(std::string key);

 private:
  // Whether giving up would discard what was transferred so far.
  enum class Stage : std::uint8_t { beginning, under_way };
  struct Call {
    http::Method method = http::Method::get;
    std::string key;
    http::Query query;
    Payload payload{};
    http::Headers headers;
  };
  struct Reply {
    http::ClientResponse response;                 // with the body only if it is an error
    std::unique_ptr<http::ResponseStream> stream;  // the unread body of a success
  };
  Task<Result<Credentials>> credentials();
  Result<http::ClientRequest> prepare(const Call& call) const;
  Task<Result<Reply>> send(const Call* call);
  Task<Result<Reply>> send_to_region(const Call* call);
  Task<Result<http::ClientResponse>> attempt_call(const Call* call);
  Task<Result<http::ClientResponse>> perform(Call call, Stage stage = Stage::beginning);
  Task<bool> wait_before_retry(int attempt, Stage stage);
  Task<Result<void>> put_parts(std::string key, Payload first, const Read* read);
  Task<Result<void>> complete(Call upload, std::string parts);
  Task<void> abort(Call upload);
  Task<Result<std::string>> send_parts(std::string key, Payload part, const Read* read,
                                       std::string upload_id);
  Task<Result<bool>> receive(std::string key, const Write* write, std::uint64_t* received);
  Task<Result<bool>> store(http::ResponseStream* stream, std::uint64_t position, const Write* write,
                           std::uint64_t* received);

  Env env_;
  std::string name_;
  Settings settings_;
  http::Client client_;
  Role role_;
};

// Returns true if the failure is transient.
bool is_transient(const Result<http::ClientResponse>& response);

// The error of a response that is not 2xx, in one line with what to do about it. `what` names the
// object or the bucket; the server's message is truncated and stripped of control characters.
Error error_from_response(int status, const std::string& body, const std::string& what);

}  // namespace skiff::s3
