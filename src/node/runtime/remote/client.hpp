// Calls to a CRI runtime.
#pragma once

#include "remote/cri_api.hpp"
#include "skiff/api/value.hpp"
#include "skiff/lib/base/env.hpp"

namespace skiff::runtime::remote {

class Client {
 public:
  static constexpr Duration kTimeout = 2min;  // upstream's runtimeRequestTimeout

  Client(Env env, std::string socket) : env_(env), socket_(std::move(socket)) {}

  // `method` has the form "RuntimeService/Version".
  Task<Result<std::string>> call(const char* method, std::string request,
                                 Duration timeout = kTimeout) const;
  template <class Response>
  Task<Result<Response>> query(const char* method, std::string request,
                               Duration timeout = kTimeout) const {
    co_return grpc::decode_response<Response>(co_await call(method, std::move(request), timeout));
  }
  // For the requests that have only an ID.
  Task<Result<std::string>> call_on(const char* method, const std::string& id) const;
  // Not part of the CRI proper: the JSON document `key` of a verbose status, or null. `id` is that
  // of a sandbox, or "" for the runtime itself.
  Task<Result<api::Value>> details(std::string id, const char* key) const;

 private:
  Env env_;
  std::string socket_;
};

}  // namespace skiff::runtime::remote
