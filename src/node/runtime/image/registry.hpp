// The client for one repository of an image registry, over the OCI distribution protocol
// (distribution-spec v1.1) with the token and basic authentication registries use.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "skiff/lib/http/client.hpp"
#include "skiff/lib/http/redirect.hpp"
#include "skiff/node/runtime/images.hpp"

namespace skiff::runtime {

// A parsed WWW-Authenticate challenge (RFC 9110 section 11.6.1).
struct Challenge {
  std::string scheme;  // lower case: "bearer", "basic"
  std::vector<std::pair<std::string, std::string>> parameters;
  std::string_view get(std::string_view name) const;
};
std::optional<Challenge> parse_challenge(std::string_view header);

// The host that serves a registry. Docker Hub's differs from the one in image names. Pure.
std::string registry_host(const std::string& registry);

// Whether a registry host ("localhost:5000") is this machine: plain HTTP is tried there. Pure.
bool is_loopback_registry(std::string_view registry);

// Formats a failure to reach a registry as upstream's runtimes do ("connection refused", "no such
// host"). Pure.
Error request_error(Error error, std::string_view method, std::string_view url);

// Use only on the node's strand; one request at a time, or several once resolve() has been
// answered.
class Repository {
 public:
  struct Manifest {
    std::optional<std::string> document;  // unless only the digest is known
    std::string digest;                   // "sha256:..."
  };

  // `ref.registry` is set. `auths` are tried in order; without any, anonymously.
  Repository(http::Client& http, ImageReference ref, std::vector<RegistryAuth> auths,
             RegistrySettings settings, std::size_t document_bytes);

  // Asks for a manifest's digest with HEAD, and downloads it only if the registry cannot answer
  // that. Errors: not_found, unauthorized, too_many_requests, unavailable, invalid.
  Task<Result<Manifest>> resolve(std::string tag_or_digest);
  // Downloads it, with the same errors. A digest is checked.
  Task<Result<Manifest>> manifest(std::string tag_or_digest);
  // Fetches a small blob and verifies its digest.
  Task<Result<std::string>> document(std::string digest);
  // Requests a blob from `offset` on. A response with status 200 starts at the beginning instead.
  Task<Result<std::unique_ptr<http::ResponseStream>>> blob(std::string digest,
                                                           std::uint64_t offset);
  // The same from one of the `urls` in a manifest. The image's author chooses those, so the request
  // carries none of the registry's credentials. `http` must have no client certificate.
  static Task<Result<std::unique_ptr<http::ResponseStream>>> blob_at(http::Client* http,
                                                                     std::string url,
                                                                     std::uint64_t offset);
  // Who else could have made the requests so far: everyone, unless they used an owner's credential.
  ImageAccess access() const;
  // Whether the requests so far used no credential at all, not even the node's.
  bool is_anonymous() const;
  // Tells credentials apart: those of the requests so far, and the client certificate.
  std::string credential_hash() const;
  // The repository's name; for a mirror, the name there and the registry that it stands for.
  std::string source() const;
  // Instead of any request: makes the functions above answer as if the next of the credentials had
  // been accepted, and after the last, as if none had been needed. Then returns false.
  bool assume_next_credential();

 private:
  struct Response {
    std::unique_ptr<http::ResponseStream> stream;
    std::string url;
  };
  // As request(), but repeats it after a transient status. Layers have their own retries.
  Task<Result<Response>> request_document(http::Method method, std::string path,
                                          std::string accept);
  // Sends a request with the current authorization, answers challenges and follows redirects.
  Task<Result<Response>> request(http::Method method, std::string path, std::string accept,
                                 std::uint64_t offset);
  Task<Result<Response>> follow(http::Method method, std::string url, http::Headers headers,
                                http::RedirectRules::PlainHttp plain_http);
  // The registry's authorization goes only where RedirectChain allows it. Any other origin that
  // asks for a token gets an anonymous one from its own token service.
  Task<Result<Response>> send_authorized(http::Method method, std::string url,
                                         http::Headers headers);
  Task<Result<Response>> send(http::Method method, std::string url, http::Headers headers);
  Task<Result<void>> choose_scheme();
  Task<Result<void>> authorize(Challenge challenge);
  Task<Result<std::string>> fetch_token(Challenge challenge, std::optional<RegistryAuth> auth);
  const RegistryAuth* used_auth() const;  // null if the requests so far used none
  Task<Error> response_error(Response response, std::string what);

  http::Client& http_;
  ImageReference ref_;
  std::vector<RegistryAuth> auths_;
  std::size_t auth_index_ = 0;
  RegistrySettings settings_;
  std::size_t document_bytes_;
  std::string base_;           // "https://host"; "" until chosen
  std::string authorization_;  // header value; "" while none is known
  std::string accepted_;       // the last one that the registry accepted
  std::size_t assumed_ = 0;    // calls of assume_next_credential()
};

}  // namespace skiff::runtime
