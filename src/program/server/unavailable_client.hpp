// The API client of a node whose server does not serve the API.
#pragma once

#include "skiff/api/client/client.hpp"

namespace skiff::server {

// All requests fail.
class UnavailableClient final : public client::Client {
 public:
  using Ref = client::Ref;
  using Object = Result<api::ObjectPtr>;
  Task<Object> get(Ref) override { co_return refusal(); }
  Task<Result<client::List>> list(Ref, api::ListOptions) override { co_return refusal(); }
  Task<Result<std::unique_ptr<client::WatchStream>>> watch(Ref, api::ListOptions) override {
    co_return refusal();
  }
  Task<Object> create(Ref, api::Value, client::WriteOptions) override { co_return refusal(); }
  Task<Object> update(Ref, api::Value, client::WriteOptions) override { co_return refusal(); }
  Task<Object> patch(Ref, api::PatchType, api::Value, client::WriteOptions) override {
    co_return refusal();
  }
  Task<Object> remove(Ref, api::DeleteOptions) override { co_return refusal(); }
  Task<std::vector<Object>> batch(std::vector<client::Write> writes) override {
    co_return std::vector<Object>(writes.size(), refusal());
  }

 private:
  static Error refusal() { return unavailable("this server has no API yet; run skiff status"); }
};

}  // namespace skiff::server
