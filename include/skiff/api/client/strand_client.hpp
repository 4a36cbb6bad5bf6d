#pragma once

#include "skiff/api/client/client.hpp"
#include "skiff/lib/base/strand.hpp"

namespace skiff::client {

// Lets one strand use a client of another. Each call, batch of writes and batch of watch events
// crosses once in each direction, and objects are not copied.
class StrandClient final : public Client {
 public:
  // `inner` is called, and its watches are destroyed, on `owner`. It is destroyed with this.
  StrandClient(Executor owner, std::unique_ptr<Client> inner)
      : owner_(std::move(owner)), inner_(std::move(inner)) {}

  Task<Result<ObjectPtr>> get(Ref ref) override { return call(&Client::get, std::move(ref)); }
  Task<Result<List>> list(Ref ref, ListOptions options) override {
    return call(&Client::list, std::move(ref), std::move(options));
  }
  Task<Result<std::unique_ptr<WatchStream>>> watch(Ref ref, ListOptions options) override {
    SKIFF_CO_TRY(auto stream, co_await call(&Client::watch, std::move(ref), std::move(options)));
    co_return std::unique_ptr<WatchStream>(std::make_unique<Watch>(owner_, std::move(stream)));
  }
  Task<Result<ObjectPtr>> create(Ref ref, Value object, WriteOptions options) override {
    return call(&Client::create, std::move(ref), std::move(object), std::move(options));
  }
  Task<Result<ObjectPtr>> update(Ref ref, Value object, WriteOptions options) override {
    return call(&Client::update, std::move(ref), std::move(object), std::move(options));
  }
  Task<Result<ObjectPtr>> patch(Ref ref, api::PatchType type, Value patch,
                                WriteOptions options) override {
    return call(&Client::patch, std::move(ref), type, std::move(patch), std::move(options));
  }
  Task<Result<ObjectPtr>> remove(Ref ref, DeleteOptions options) override {
    return call(&Client::remove, std::move(ref), std::move(options));
  }
  Task<std::vector<Result<ObjectPtr>>> batch(std::vector<Write> writes) override {
    return call(&Client::batch, std::move(writes));
  }

 private:
  // Events collect in the inner watch while the receiver is busy, so batches grow with the load.
  struct Watch final : WatchStream {
    Watch(Executor o, std::unique_ptr<WatchStream> i) : owner(std::move(o)), inner(std::move(i)) {}
    ~Watch() override {
      asio::post(owner, [stream = std::move(inner)]() mutable { stream.reset(); });
    }
    Task<Result<std::vector<WatchEvent>>> next() override {
      return run_on(owner, [this] { return inner->next(); });
    }

    Executor owner;
    std::unique_ptr<WatchStream> inner;
  };

  template <class T, class... Args>
  Task<T> call(Task<T> (Client::*method)(Args...), Args... args) {
    return run_on(owner_, [this, method, ... args = std::move(args)]() mutable {
      return (*inner_.*method)(std::move(args)...);
    });
  }

  Executor owner_;
  std::unique_ptr<Client> inner_;
};

}  // namespace skiff::client
