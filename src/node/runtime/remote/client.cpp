#include "remote/client.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/status.hpp"
#include "skiff/node/runtime/error_reasons.hpp"

namespace skiff::runtime::remote {

Result<Reply> Reply::parse(std::string bytes) {
  Reply out;
  out.bytes_ = std::make_shared<const std::string>(std::move(bytes));
  SKIFF_TRY(static_cast<Fields&>(out), read(*out.bytes_));
  return out;
}

Reply Reply::part(std::string_view bytes) const {
  Reply out;
  out.bytes_ = bytes_;
  if (auto fields = read(bytes)) static_cast<Fields&>(out) = std::move(*fields);
  return out;
}

Reply Reply::message(std::uint32_t field) const {
  const auto all = items(field);
  return part(all.empty() ? std::string_view() : all.back());
}

std::vector<Reply> Reply::messages(std::uint32_t field) const {
  std::vector<Reply> out;
  for (const std::string_view bytes : items(field)) out.push_back(part(bytes));
  return out;
}

std::string Reply::entry(std::uint32_t field, const std::string& key) const {
  for (const Reply& pair : messages(field)) {
    if (pair.text(1) == key) return pair.text(2);
  }
  return "";
}

std::optional<WallTime> Reply::time(std::uint32_t field) const {
  const auto nanoseconds = static_cast<std::int64_t>(number(field));
  if (nanoseconds <= 0) return std::nullopt;
  return WallTime(std::chrono::microseconds(nanoseconds / 1000));
}

Task<Result<Reply>> Client::call(const char* method, std::string request, Duration timeout) const {
  constexpr std::size_t kMaxResponse = 16U << 20U;  // as upstream
  Result<std::string> response =
      co_await grpc::call(env_, socket_, std::string("/runtime.v1.") + method, std::move(request),
                          timeout, kMaxResponse);
  if (response) co_return Reply::parse(std::move(*response));
  Error error = response.error();
  // A connection that breaks has no gRPC status.
  if (error.reason == grpc::status::kUnavailable || error.reason == ErrorReason())
    error.reason = kRuntimeUnreachable;
  co_return error;
}

Task<Result<Reply>> Client::call_on(const char* method, const std::string& id) const {
  return call(method, grpc::Message().text(1, id).take());
}

Task<Result<api::Value>> Client::details(std::string id, const char* key) const {
  grpc::Message request;
  request.text(1, id).number(id.empty() ? 1 : 2, 1);
  const char* method = id.empty() ? "RuntimeService/Status" : "RuntimeService/PodSandboxStatus";
  SKIFF_CO_TRY(const Reply reply, co_await call(method, request.take()));
  Result<api::Value> document = api::parse_json(reply.entry(2, key));
  co_return document ? std::move(*document) : api::Value();
}

}  // namespace skiff::runtime::remote
