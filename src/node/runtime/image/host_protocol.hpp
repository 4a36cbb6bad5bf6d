// What the services of image_host.hpp have in common. Each message is one line of JSON.
#pragma once

#include <string>

#include "skiff/api/record.hpp"
#include "skiff/lib/base/result.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime {

// An Error, with its reason if that is an errno or kRegistryCertificate.
struct SentError {
  Error error;
  void json_fields(api::JsonFields& f);
};

// Returns a blocking socket.
Result<UniqueFd> connect_to_service(const std::string& path);

}  // namespace skiff::runtime
