// Calls to a CRI runtime. Field numbers in this folder are those of k8s.io/cri-api v0.34,
// api.proto.
#pragma once

#include <memory>

#include "skiff/api/value.hpp"
#include "skiff/lib/base/env.hpp"
#include "skiff/lib/grpc/message.hpp"

namespace skiff::runtime::remote {

// A response, or a message within one. A message that is absent or malformed reads as empty.
class Reply : public grpc::Fields {
 public:
  static Result<Reply> parse(std::string bytes);
  Reply message(std::uint32_t field) const;
  std::vector<Reply> messages(std::uint32_t field) const;
  bool has(std::uint32_t field) const { return !items(field).empty(); }
  std::string entry(std::uint32_t field, const std::string& key) const;  // of a map; "" if absent
  std::optional<WallTime> time(std::uint32_t field) const;               // from Unix nanoseconds

 private:
  Reply part(std::string_view bytes) const;
  std::shared_ptr<const std::string> bytes_;
};

class Client {
 public:
  static constexpr Duration kTimeout = 2min;  // upstream's runtimeRequestTimeout

  Client(Env env, std::string socket) : env_(env), socket_(std::move(socket)) {}

  // `method` has the form "RuntimeService/Version".
  Task<Result<Reply>> call(const char* method, std::string request,
                           Duration timeout = kTimeout) const;
  // For the requests that have only an ID.
  Task<Result<Reply>> call_on(const char* method, const std::string& id) const;
  // Not part of the CRI proper: the JSON document `key` of a verbose status, or null. `id` is that
  // of a sandbox, or "" for the runtime itself.
  Task<Result<api::Value>> details(std::string id, const char* key) const;

 private:
  Env env_;
  std::string socket_;
};

}  // namespace skiff::runtime::remote
