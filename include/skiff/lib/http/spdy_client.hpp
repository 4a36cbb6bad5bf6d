// The client's side of SPDY/3.1, as far as Kubernetes' streaming servers use it.
#pragma once

#include "skiff/lib/http/channels.hpp"

namespace skiff::http {

class SpdyClient : public Channels {
 public:
  // Asks for a stream and returns its channel. next() reports it as `opened` once the server has
  // accepted it; Go's servers drop data that is written earlier.
  virtual Task<Result<std::uint32_t>> open(Headers headers) = 0;
};

// `bytes` outlives the result.
std::unique_ptr<SpdyClient> spdy_client(Env env, ByteStream* bytes);

}  // namespace skiff::http
