// The client of the layer service (image_host.hpp). Its functions are those of ImageDisk and
// ImageCache. They block, and are thread-safe.
#pragma once

#include <string>
#include <vector>

#include "image/layer.hpp"
#include "skiff/lib/base/unique_fd.hpp"

namespace skiff::runtime {

class LayerService {
 public:
  explicit LayerService(std::string socket) : socket_(std::move(socket)) {}

  Result<UniqueFd> hold() const;
  // Returns the bytes of file content.
  Result<std::uint64_t> unpack(const ByteSource& source, const std::string& diff_id,
                               const std::string& digest) const;
  Result<std::vector<std::string>> generate_layers(const std::vector<std::string>& diff_ids) const;
  bool is_intact(const std::string& id, LayerCheck check) const;
  bool came_from_engine(const std::string& hex) const;

 private:
  std::string socket_;
};

}  // namespace skiff::runtime
