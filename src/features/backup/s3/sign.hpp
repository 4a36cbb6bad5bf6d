// AWS Signature Version 4 for S3: computes a request's authentication headers.
#pragma once

#include <string>

#include "s3/settings.hpp"
#include "skiff/lib/http/message.hpp"

namespace skiff::s3 {

struct SigningInput {
  std::string method;
  std::string host;     // as in the field Host
  std::string path;     // percent-encoded
  http::Query query;    // any order
  http::Headers extra;  // to be signed too, such as Range
  std::string body_hash;
};

// "20130524T000000Z"
std::string compact_time(WallTime time);

// The query as it is signed, and as it must go on the wire: encoded and in order.
std::string canonical_query(const http::Query& query);

// Host, Authorization, X-Amz-* and those of `request.extra`.
http::Headers sign(const SigningInput& request, const Credentials& credentials,
                   const std::string& region, WallTime now);

}  // namespace skiff::s3
