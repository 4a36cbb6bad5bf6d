#include "remote/client.hpp"

#include "skiff/api/codec.hpp"
#include "skiff/lib/grpc/grpc.hpp"
#include "skiff/lib/grpc/status.hpp"
#include "skiff/node/runtime/runtime.hpp"

namespace skiff::runtime::remote {

Task<Result<std::string>> Client::call(const char* method, std::string request,
                                       Duration timeout) const {
  constexpr std::size_t kMaxResponse = 16U << 20U;  // as upstream
  Result<std::string> response =
      co_await grpc::call(env_, socket_, std::string("/runtime.v1.") + method, std::move(request),
                          timeout, kMaxResponse);
  if (response) co_return response;
  Error error = response.error();
  // A connection that breaks has no gRPC status.
  if (error.reason == grpc::status::kUnavailable || error.reason == ErrorReason())
    error.reason = kRuntimeUnreachable;
  co_return error;
}

Task<Result<std::string>> Client::call_on(const char* method, const std::string& id) const {
  return call(method, grpc::encode(grpc::StringValue{id}));
}

Task<Result<api::Value>> Client::details(std::string id, const char* key) const {
  const grpc::Wrapper<bool> verbose{true};
  const std::string request =
      id.empty() ? grpc::encode(verbose) : grpc::encode(v1::VerboseStatusRequest{id});
  const char* method = id.empty() ? "RuntimeService/Status" : "RuntimeService/PodSandboxStatus";
  SKIFF_CO_TRY(auto reply, co_await query<v1::VerboseStatusResponse>(method, request));
  Result<api::Value> document = api::parse_json(reply.info[key]);
  co_return document ? std::move(*document) : api::Value();
}

}  // namespace skiff::runtime::remote
