// The S3 client.
#include "s3/bucket.hpp"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "s3/sign.hpp"
#include "s3/xml.hpp"
#include "skiff/lib/base/backoff.hpp"
#include "skiff/lib/base/descriptor_io.hpp"
#include "skiff/lib/base/log.hpp"
#include "skiff/lib/base/text.hpp"
#include "skiff/lib/base/unique_fd.hpp"
#include "skiff/lib/http/connect_limits.hpp"
#include "skiff/lib/http/proxy.hpp"
#include "skiff/lib/http/redirect.hpp"
#include "skiff/lib/pki/keys.hpp"
#include "skiff/lib/pki/md5.hpp"

namespace skiff::s3 {
namespace {

constexpr std::size_t kMebibyte = 1U << 20U;
constexpr std::size_t kMinPartBytes = 8 * kMebibyte;
constexpr std::size_t kMaxParts = 10'000;   // the API's limit
constexpr Duration kRequestTimeout = 5min;  // a part of 8 MiB passes at 30 KB/s
constexpr Duration kIdleTimeout = 2min;     // while reading a response
constexpr Duration kAbortTimeout = 5s;      // after a cancellation
constexpr int kAttempts = 6, kAttemptsUnderWay = 30;
constexpr Backoff kRetryBackoff(1s, 1min);
constexpr std::size_t kMaxPages = 1'000;
constexpr std::size_t kMaxResponseBytes = 8 * kMebibyte;

// The size of a stream is not known, so its parts grow: 16 GiB fit into the smallest, and 484 GiB
// into all. `number` starts at 1.
std::size_t part_size(std::size_t number) { return kMinPartBytes << ((number - 1) / 2'000); }

struct Page {
  std::vector<Object> objects;
  std::string next;  // continuation token; "" on the last page
};

Result<Page> parse_page(const std::string& body, const std::string& prefix) {
  Page page;
  Object object;
  bool more = false;
  bool invalid_key = false;
  const XmlVisitor each = [&](std::string_view path, const std::string& text) {
    if (path == "ListBucketResult/Contents/Key") object.key = text;
    if (path == "ListBucketResult/Contents/Size")
      object.size = std::strtoull(text.c_str(), nullptr, 10);
    if (path == "ListBucketResult/IsTruncated") more = text == "true";
    if (path == "ListBucketResult/NextContinuationToken") page.next = text;
    if (path != "ListBucketResult/Contents") return;
    invalid_key = invalid_key || !object.key.starts_with(prefix);
    page.objects.push_back(std::exchange(object, {}));
  };
  SKIFF_CHECK(read_xml(body, each));
  if (invalid_key)
    return Error{Code::invalid, "the response lists objects that were not requested"};
  if (!more) page.next.clear();
  if (more && page.next.empty())
    return Error{Code::invalid, "the response has no valid continuation token"};
  return page;
}

// Returns the text at `path` in an XML response. Fails with invalid if it is missing.
Result<std::string> required_element(const std::string& body, std::string_view path) {
  std::string out;
  const XmlVisitor each = [&](std::string_view at, const std::string& text) {
    if (at == path) out = text;
  };
  SKIFF_CHECK(read_xml(body, each));
  if (out.empty()) return Error{Code::invalid, "the response lacks " + std::string(path)};
  return out;
}

constexpr std::size_t kMaxMessageLength = 200;

std::string sanitize(std::string text) {
  for (char& c : text) {
    if (static_cast<unsigned char>(c) < ' ' || c == '\x7f') c = ' ';
  }
  if (text.size() > kMaxMessageLength) text = text.substr(0, kMaxMessageLength) + "...";
  return text;
}

constexpr std::pair<std::string_view, const char*> kErrorHints[] = {
    {"NoSuchBucket", "create the bucket first"},
    {"NoSuchKey", "list snapshots with skiff snapshot ls"},
    {"InvalidAccessKeyId", "the access key is unknown"},
    {"SignatureDoesNotMatch", "the secret key does not match the access key"},
    {"RequestTimeTooSkewed", "synchronize this machine's clock"},
    {"AccessDenied", "the credentials lack permission for this operation on the bucket"},
    {"ExpiredToken", "the session token has expired"},
};

Code code_of(int status) {
  if (status == 401) return Code::unauthorized;
  if (status == 403) return Code::forbidden;
  if (status == 404) return Code::not_found;
  return status / 100 == 5 || status == 429 ? Code::unavailable : Code::bad_request;
}

// The region that an error response names for the bucket, or "".
std::string region_of(const http::ClientResponse& response) {
  const std::string_view named = response.headers.get("x-amz-bucket-region");
  if (!named.empty()) return std::string(named);
  const Result<std::string> element = required_element(response.body, "Error/Region");
  return element ? *element : "";
}

// Replaces the headers of `request` with signed ones.
Result<void> sign_request(http::ClientRequest& request, const Payload& payload,
                          const Credentials& credentials, const std::string& region, WallTime now) {
  SKIFF_TRY(const http::Url url, http::Url::parse(request.url));
  std::string_view query = url.target;
  SigningInput signing;
  signing.method = http::name_of(request.method);
  signing.host = url.authority();
  signing.path = next_token(query, '?');
  SKIFF_TRY(signing.query, http::Query::parse(query));
  if (signing.query.has("X-Amz-Signature")) return {};  // a redirect to a signed URL
  signing.extra = request.headers;
  signing.body_hash = payload.sha256;
  request.headers = sign(signing, credentials, region, now);
  return {};
}

}  // namespace

Payload::Payload(std::string content)
    : bytes(std::move(content)),
      sha256(pki::sha256_hex(bytes)),
      md5(base64_encode(pki::md5(bytes))) {}

Bucket::Bucket(Env env, std::string name, Settings settings)
    : env_(env),
      name_(std::move(name)),
      settings_(std::move(settings)),
      client_(env, {.tls = {.ca_pem = settings_.ca_pem}, .connect_timeout = http::kLimitEachStep}),
      role_(env, settings_) {}

// The files are read for each request, so that credentials can be rotated.
Task<Result<Credentials>> Bucket::credentials() {
  const auto find = [this] {
    return find_credentials(settings_.credentials_file, settings_.environment);
  };
  SKIFF_CO_TRY(const std::optional<Credentials> found, co_await env_.blocking->run(find));
  if (found) co_return *found;
  co_return co_await role_.credentials();
}

// Returns the request without its signature and body.
Result<http::ClientRequest> Bucket::prepare(const Call& call) const {
  SKIFF_TRY(http::Url url, http::Url::parse(settings_.endpoint));
  std::string path = "/" + http::percent_encode(call.key, "/");
  if (settings_.addressing_style(name_) == AddressingStyle::dns) {
    url.host = name_ + "." + url.host;
  } else {
    path = "/" + name_ + (call.key.empty() ? "" : path);
  }
  http::ClientRequest request{
      .method = call.method, .headers = call.headers, .timeout = kRequestTimeout};
  request.url = (url.tls ? "https://" : "http://") + url.authority() + path;
  if (!call.query.empty()) request.url += "?" + canonical_query(call.query);
  // A bucket with Object Lock requires a checksum. Unlike newer ones, all servers know this one.
  if (call.method == http::Method::put) request.headers.add("Content-MD5", call.payload.md5);
  return request;
}

// As the AWS SDK for Go, follows only 307 and 308. Each request is signed again, because signatures
// cover the URL and expire within minutes.
Task<Result<Bucket::Reply>> Bucket::send(const Call* call) {
  SKIFF_CO_TRY(const Credentials keys, co_await credentials());
  SKIFF_CO_TRY(http::ClientRequest next, prepare(*call));
  for (http::RedirectChain chain;;) {
    http::ClientRequest request = next;
    if (chain.keeps_credentials()) {
      SKIFF_CO_CHECK(
          sign_request(request, call->payload, keys, settings_.region, env_.clock->wall()));
    }
    request.body = call->payload.bytes;
    http::allow_proxy(request);
    auto stream = co_await client_.stream(std::move(request));
    if (!stream) {
      Error error = stream.error();
      if (error.code == Code::unauthorized) error.message += " (see --s3-endpoint-ca)";
      co_return annotate(error, ObjectUrl{name_, call->key}.to_string());
    }
    http::ClientResponse response{(*stream)->status(), (*stream)->headers()};
    if (response.status / 100 == 2) co_return Reply{std::move(response), std::move(*stream)};
    if (response.status == 307 || response.status == 308) {
      const Result<bool> redirected = chain.follow(response.status, response.headers, next);
      if (!redirected) co_return bad_request(redirected.error().message);  // a retry cannot help
      if (*redirected) continue;
    }
    const Result<std::string> body = co_await with_timeout(*env_.clock, kIdleTimeout, "reading",
                                                           (*stream)->read_all(kMaxResponseBytes));
    if (body) response.body = *body;
    co_return Reply{std::move(response), nullptr};
  }
}

Task<Result<Bucket::Reply>> Bucket::send_to_region(const Call* call) {
  SKIFF_CO_TRY(Reply reply, co_await send(call));
  if (reply.stream) co_return reply;
  // The role's credentials may have been revoked, or have expired by the server's clock.
  if (reply.response.status == 400 || reply.response.status == 403) role_.forget();
  if (!settings_.adopt_region(region_of(reply.response))) co_return reply;
  co_return co_await send(call);
}

Task<Result<http::ClientResponse>> Bucket::attempt_call(const Call* call) {
  SKIFF_CO_TRY(Reply reply, co_await send_to_region(call));
  if (reply.stream) {
    auto body = co_await with_timeout(*env_.clock, kRequestTimeout, "reading",
                                      reply.stream->read_all(kMaxResponseBytes));
    if (!body) co_return annotate(body.error(), ObjectUrl{name_, call->key}.to_string());
    reply.response.body = std::move(*body);
  }
  co_return std::move(reply.response);
}

// False after the last attempt; else returns when it is time for the next.
Task<bool> Bucket::wait_before_retry(int attempt, Stage stage) {
  if (attempt + 1 >= (stage == Stage::under_way ? kAttemptsUnderWay : kAttempts)) co_return false;
  if (attempt + 1 == kAttempts)
    log::warn("s3", "a transfer is interrupted; retrying for half an hour", {{"bucket", name_}});
  const Duration pause = kRetryBackoff.after(attempt + 1);
  // Add jitter, so that servers do not retry at the same time.
  const auto max_jitter = static_cast<std::uint64_t>(pause.count() / 2);
  co_await env_.clock->sleep_for(pause + Duration(env_.random->below(max_jitter)));
  co_return true;
}

Task<Result<http::ClientResponse>> Bucket::perform(Call call, Stage stage) {
  const ObjectUrl object_url{name_, call.key};
  for (int attempt = 0;; ++attempt) {
    Result<http::ClientResponse> response = co_await attempt_call(&call);
    if (response && response->status / 100 == 2) co_return response;
    if (is_transient(response) && co_await wait_before_retry(attempt, stage)) continue;
    if (!response) co_return response;
    co_return error_from_response(response->status, response->body, object_url.to_string());
  }
}

Task<Result<std::vector<Object>>> Bucket::list(std::string prefix) {
  std::vector<Object> out;
  std::string next;
  for (std::size_t page = 0; page < kMaxPages; ++page) {
    Call call;
    call.query.add("list-type", "2");
    if (!prefix.empty()) call.query.add("prefix", prefix);
    if (!next.empty()) call.query.add("continuation-token", next);
    SKIFF_CO_TRY(const http::ClientResponse response, co_await perform(std::move(call)));
    SKIFF_CO_TRY(Page found, annotate(parse_page(response.body, prefix), "s3://" + name_));
    std::ranges::move(found.objects, std::back_inserter(out));
    next = std::move(found.next);
    if (!next.empty()) continue;
    std::ranges::sort(out, {}, &Object::key);
    co_return out;
  }
  co_return Error{Code::invalid, "s3://" + name_ + ": the object listing has too many pages"};
}

Task<Result<void>> Bucket::remove(std::string key) {
  co_return ignore_error(
      Code::not_found, co_await perform({.method = http::Method::delete_, .key = std::move(key)}));
}

namespace {

// Runs off the event loop, because reading and hashing take tens of milliseconds.
Task<Result<Payload>> read_part(Env env, const Bucket::Read* read, std::size_t number) {
  return env.blocking->run([read, number]() -> Result<Payload> {
    SKIFF_TRY(std::string bytes, (*read)(part_size(number)));
    return Payload(std::move(bytes));
  });
}

}  // namespace

Task<Result<void>> Bucket::put(std::string key, std::string file) {
  UniqueFd in;
  std::uint64_t position = 0;
  const auto read = [&](std::size_t size) -> Result<std::string> {
    if (!in) in.reset(::open(file.c_str(), O_RDONLY | O_CLOEXEC));
    if (!in) return errno_error(errno, "failed to read " + file);
    return files::read_at(in.get(), std::exchange(position, position + size), size, file);
  };
  co_return co_await put_stream(std::move(key), read);
}

Task<Result<void>> Bucket::put_stream(std::string key, Read read) {
  SKIFF_CO_TRY(Payload part, co_await read_part(env_, &read, 1));
  if (part.bytes.size() == part_size(1))
    co_return co_await put_parts(std::move(key), std::move(part), &read);
  Call call{http::Method::put, std::move(key), {}, std::move(part)};
  SKIFF_CO_CHECK(co_await perform(std::move(call)));
  co_return Result<void>();
}

Task<Result<void>> Bucket::put_parts(std::string key, Payload first, const Read* read) {
  Call begin{.method = http::Method::post, .key = key};
  begin.query.add("uploads", "");
  SKIFF_CO_TRY(const http::ClientResponse begun, co_await perform(std::move(begin)));
  const auto upload_id = required_element(begun.body, "InitiateMultipartUploadResult/UploadId");
  if (!upload_id) co_return annotate(upload_id.error(), ObjectUrl{name_, key}.to_string());
  Call upload{.key = key};
  upload.query.add("uploadId", *upload_id);
  std::exception_ptr cancellation;
  try {
    auto list = co_await send_parts(key, std::move(first), read, *upload_id);
    Result<void> done;
    if (!list) done = list.error();
    if (list) done = co_await complete(upload, std::move(*list));
    if (!done) co_await abort(upload);
    co_return done;
  } catch (...) {
    cancellation = std::current_exception();
  }
  co_await ignore_cancellation();
  co_await race(abort(upload), env_.clock->sleep_for(kAbortTimeout));
  std::rethrow_exception(cancellation);
}

Task<Result<void>> Bucket::complete(Call upload, std::string parts) {
  const std::string what = ObjectUrl{name_, upload.key}.to_string();
  upload.method = http::Method::post;
  upload.payload = Payload(std::move(parts));
  SKIFF_CO_TRY(const auto response, co_await perform(std::move(upload), Stage::under_way));
  // S3 can return status 200 with an error in the body.
  if (required_element(response.body, "CompleteMultipartUploadResult/ETag"))
    co_return Result<void>();
  co_return error_from_response(500, response.body, what);
}

// Uploaded parts are billed until the multipart upload is aborted.
Task<void> Bucket::abort(Call upload) {
  upload.method = http::Method::delete_;
  if (const auto aborted = co_await perform(std::move(upload)); !aborted)
    log::warn("s3", "failed to abort a multipart upload", {{"error", aborted.error()}});
}

Task<Result<std::string>> Bucket::send_parts(std::string key, Payload part, const Read* read,
                                             std::string upload_id) {
  std::string list = "<CompleteMultipartUpload>";
  for (std::size_t number = 1; !part.bytes.empty(); ++number) {
    if (number > kMaxParts)
      co_return Error{Code::too_large, ObjectUrl{name_, key}.to_string() + ": too many parts"};
    Call call{http::Method::put, key, {}, std::move(part)};
    call.query.add("partNumber", fmt::to_string(number));
    call.query.add("uploadId", upload_id);
    SKIFF_CO_TRY(const http::ClientResponse response,
                 co_await perform(std::move(call), Stage::under_way));
    const std::string_view tag = response.headers.get("ETag");
    if (tag.empty()) {
      co_return Error{Code::invalid,
                      ObjectUrl{name_, key}.to_string() + ": a response lacks its ETag"};
    }
    list += fmt::format("<Part><PartNumber>{}</PartNumber><ETag>{}</ETag></Part>", number,
                        xml_escape(tag));
    SKIFF_CO_TRY(part, co_await read_part(env_, read, number + 1));
  }
  co_return list + "</CompleteMultipartUpload>";
}

Task<Result<void>> Bucket::get(std::string key, Write write) {
  std::uint64_t received = 0;
  for (int attempt = 0;; ++attempt) {
    const std::uint64_t before = received;
    const auto completed = co_await receive(key, &write, &received);
    if (completed && *completed) co_return Result<void>();
    if (received > before) attempt = 0;  // progress resets the retry count
    const Stage stage = received > 0 ? Stage::under_way : Stage::beginning;
    if (completed && co_await wait_before_retry(attempt, stage)) continue;
    if (!completed) co_return completed.error();
    co_return Error{Code::unavailable,
                    ObjectUrl{name_, key}.to_string() + ": the connection failed repeatedly"};
  }
}

// Returns false if the download was interrupted and can resume at offset `received`.
Task<Result<bool>> Bucket::receive(std::string key, const Write* write, std::uint64_t* received) {
  Call call{.key = key};
  if (*received > 0) call.headers.add("Range", fmt::format("bytes={}-", *received));
  const Result<Reply> reply = co_await send_to_region(&call);
  if (!reply && is_transient(reply.error())) co_return false;
  if (!reply) co_return reply.error();
  const http::ClientResponse& response = reply->response;
  const int status = response.status;
  if (status != 200 && status != 206) {
    if (is_transient(response)) co_return false;
    co_return error_from_response(status, response.body, ObjectUrl{name_, key}.to_string());
  }
  const std::string desired_range = fmt::format("bytes {}-", *received);
  if (status == 206 && !response.headers.get("Content-Range").starts_with(desired_range)) {
    co_return Error{Code::invalid, "the server returned a different byte range than requested"};
  }
  // With status 200, the server has ignored the Range header.
  co_return co_await store(reply->stream.get(), status == 200 ? 0 : *received, write, received);
}

// `stream` begins at `position` of the object.
Task<Result<bool>> Bucket::store(http::ResponseStream* stream, std::uint64_t position,
                                 const Write* write, std::uint64_t* received) {
  for (bool ended = false; !ended;) {
    std::string buffer;
    Result<std::string> part = std::string();
    while (part && buffer.size() < kMebibyte && !ended) {
      part = co_await with_timeout(*env_.clock, kIdleTimeout, "reading", stream->read());
      ended = part && part->empty();
      if (part) buffer += *part;
    }
    position += buffer.size();
    if (position > *received) {
      buffer.erase(0, buffer.size() - static_cast<std::size_t>(position - *received));
      SKIFF_CO_CHECK(co_await env_.blocking->run([&] { return (*write)(buffer); }));
      *received = position;
    }
    if (!part) co_return false;
  }
  co_return true;
}

bool is_transient(const Result<http::ClientResponse>& response) {
  if (!response) {
    return response.error().code == Code::unavailable || response.error().code == Code::timeout;
  }
  static constexpr int kRetryableStatuses[] = {408, 429, 500, 502, 503, 504};
  return std::ranges::count(kRetryableStatuses, response->status) != 0;
}

Error error_from_response(int status, const std::string& body, const std::string& what) {
  std::string code;
  std::string message;
  std::string region;
  const XmlVisitor each = [&](std::string_view path, const std::string& text) {
    if (path.starts_with("ErrorResponse/")) path.remove_prefix(path.find('/') + 1);  // from STS
    if (path == "Error/Code") code = sanitize(text);
    if (path == "Error/Message") message = sanitize(text);
    if (path == "Error/Region") region = sanitize(text);
  };
  const bool is_parsed = read_xml(body, each).has_value() && !code.empty();
  std::string out = what + ": ";
  if (!is_parsed) {
    out += fmt::format("the server returned {} {}", status, http::reason_of(status));
    if (status / 100 == 3)
      out += ": the bucket is at another endpoint; check --s3-region and --s3-endpoint";
    return {code_of(status), out};
  }
  out += code;
  if (!message.empty()) out += ": " + message;
  if (!region.empty()) return {code_of(status), out + " (--s3-region " + region + ")"};
  for (const auto& [known, hint] : kErrorHints) {
    if (known == code) out += fmt::format(" ({})", hint);
  }
  return {code_of(status), out};
}

}  // namespace skiff::s3
